/** Values to bytes and back, with msgpack. Log entries and snapshots stand alone; nothing here shares state between messages. */

import type { Packr as TypedPackr } from "msgpackr";
// This entry point omits the native string extractor. Its strings are slices of the whole message, so each ID in a stored
// row would keep its entire log entry in memory.
import { Packr } from "msgpackr/pack";
import { failure } from "../lib/errors.ts";
import { finish, type Steps } from "../lib/steps.ts";
import type { EntryBody, StoreSnapshot } from "../store/types.ts";
import { snapshotRowsPerSliceMax } from "./limits.ts";

/** Formats of msgpack. */
const fixMap = 0x80;
const fixArray = 0x90;
const array32 = 0xdd;
const map32 = 0xdf;

/** Without records: an entry must be readable by itself, in any order, by any later version. */
const packr: TypedPackr = new Packr({
  useRecords: false,
  int64AsType: "number",
  copyBuffers: true,
  moreTypes: false,
});

/** Bytes of any plain value; a fresh copy that nobody else writes to. */
export function encode(value: unknown): Uint8Array {
  return new Uint8Array(packr.pack(value));
}

/** The value of `bytes`. Throws ShoalError("invalid") naming `what` when they are no msgpack. */
export function decode(bytes: Uint8Array, what: string): unknown {
  try {
    return packr.unpack(bytes);
  } catch (error) {
    throw failure(
      "invalid",
      `decoding ${what} of ${bytes.byteLength} bytes: ${String(error)}`,
      error,
    );
  }
}

/** Bytes of one log entry's body. */
export function encodeBody(body: EntryBody): Uint8Array {
  return encode(body);
}

/** The body of a committed entry. What is in the log was written by a manager of this cluster: its shape is trusted, its bytes are checked. */
export function decodeBody(data: Uint8Array): EntryBody {
  const body = decode(data, "a log entry");
  if (!isRecord(body) || typeof body["proposalId"] !== "string" || !Array.isArray(body["groups"])) {
    throw failure("invalid", "decoding a log entry: it is not a list of action groups");
  }
  return body as unknown as EntryBody;
}

/** Bytes of a whole store. */
export function encodeStore(snapshot: StoreSnapshot): Uint8Array {
  return encode(snapshot);
}

/** The store as a snapshot's data, encoded with a pause after every `snapshotRowsPerSliceMax` rows. */
export function* encodingStore({ index, tables }: StoreSnapshot): Steps<Uint8Array> {
  const named = Object.entries<readonly unknown[]>(tables);
  const slices: Uint8Array[] = [];
  let parts = [
    header(map32, 2),
    ...["index", index, "tables"].map(encode),
    header(map32, named.length),
  ];
  for (const [name, rows] of named) {
    parts.push(encode(name), header(array32, rows.length));
    for (const row of rows) {
      parts.push(encode(row));
      if (parts.length < snapshotRowsPerSliceMax) continue;
      slices.push(Buffer.concat(parts));
      parts = [];
      yield;
    }
  }
  slices.push(Buffer.concat(parts));
  const bytes = new Uint8Array(slices.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const slice of slices) {
    if (at > 0) yield;
    bytes.set(slice, at);
    at += slice.length;
  }
  return bytes;
}

/** The first bytes of a msgpack array or map of `count` members. */
function header(format: number, count: number): Uint8Array {
  return Uint8Array.of(format, count >>> 24, count >>> 16, count >>> 8, count);
}

/** The store of a snapshot's data. */
export function decodeStore(data: Uint8Array): StoreSnapshot {
  return finish(decodingStore(data));
}

/** Like `decodeStore`, with a pause after every `snapshotRowsPerSliceMax` rows. */
export function* decodingStore(data: Uint8Array): Steps<StoreSnapshot> {
  const reader = new SnapshotReader(data);
  let index: unknown;
  let tables: Record<string, unknown[]> | undefined;
  for (let members = reader.header("map"); members > 0; members--) {
    const [key] = reader.values(1);
    if (key === "tables") tables = yield* readTables(reader);
    else if (key === "index") [index] = reader.values(1);
    else reader.values(1);
  }
  if (tables === undefined || !isIndex(index)) throw reader.invalid("it holds no tables");
  if (!reader.isAtEnd()) throw reader.invalid("data follows its end");
  return { index, tables } as StoreSnapshot;
}

function* readTables(reader: SnapshotReader): Steps<Record<string, unknown[]>> {
  const tables: Record<string, unknown[]> = {};
  for (let count = reader.header("map"); count > 0; count--) {
    const rows: unknown[] = [];
    tables[String(reader.values(1)[0])] = rows;
    const length = reader.header("array");
    while (rows.length < length) {
      if (rows.length > 0) yield;
      rows.push(...reader.values(Math.min(length - rows.length, snapshotRowsPerSliceMax)));
    }
  }
  return tables;
}

/** Reads the outer maps and arrays of a snapshot itself, so that msgpackr can decode the rows in batches. */
class SnapshotReader {
  readonly #data: Buffer;
  #at = 0;

  constructor(data: Uint8Array) {
    this.#data = Buffer.from(data.buffer, data.byteOffset, data.byteLength);
  }

  /** Returns the number of members of the map or array that begins here. */
  header(kind: "map" | "array"): number {
    const [short, long] = kind === "map" ? [fixMap, map32] : [fixArray, array32];
    const format = this.#data[this.#at++] ?? 0;
    if ((format & 0xf0) === short) return format & 0x0f;
    // The format with a 16-bit length precedes the one with a 32-bit length.
    const bytes = format === long ? 4 : format === long - 1 ? 2 : 0;
    this.#at += bytes;
    if (bytes === 0 || this.#at > this.#data.length) throw this.invalid("it holds no tables");
    return this.#data.readUIntBE(this.#at - bytes, bytes);
  }

  values(count: number): unknown[] {
    const values: unknown[] = [];
    const start = this.#at;
    try {
      packr.unpackMultiple(this.#data.subarray(start), (value, _start, end = 0) => {
        this.#at = start + end;
        return values.push(value) < count;
      });
    } catch (error) {
      throw this.invalid(String(error));
    }
    if (values.length < count) throw this.invalid("it is truncated");
    return values;
  }

  isAtEnd(): boolean {
    return this.#at === this.#data.length;
  }

  invalid(reason: string): Error {
    return failure("invalid", `decoding a snapshot of ${this.#data.length} bytes: ${reason}`);
  }
}

/** A whole number from 0 to 2^53-1. */
function isIndex(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
