/**
 * Encodes and decodes values with msgpack. Each log entry and snapshot is self-contained and shares
 * no state with others.
 */

import type { Packr as TypedPackr } from "msgpackr";
// This entry point omits the native string extractor. Its strings are slices of the whole message, so each ID in a stored
// row would keep its entire log entry in memory.
import { Packr } from "msgpackr/pack";
import { failure } from "../lib/errors.ts";
import { runToCompletion, type Steps } from "../lib/steps.ts";
import type { EntryBody, StoreSnapshot } from "../store/types.ts";
import { snapshotRowsPerSliceMax } from "./limits.ts";

/** Format bytes from the msgpack specification. */
const fixMap = 0x80;
const fixArray = 0x90;
const array32 = 0xdd;
const map32 = 0xdf;

/**
 * The record extension is disabled, so that any later version can decode each entry independently.
 */
const packr: TypedPackr = new Packr({
  useRecords: false,
  int64AsType: "number",
  copyBuffers: true,
  moreTypes: false,
});

/** Encodes a plain value into a new buffer. */
export function encode(value: unknown): Uint8Array {
  return new Uint8Array(packr.pack(value));
}

/**
 * Decodes msgpack data. Throws ShoalError("invalid") if it is malformed. `description` names the
 * data in the error.
 */
export function decode(bytes: Uint8Array, description: string): unknown {
  try {
    return packr.unpack(bytes);
  } catch (error) {
    throw failure(
      "invalid",
      `decoding ${description} of ${bytes.byteLength} bytes: ${String(error)}`,
      error,
    );
  }
}

/** Encodes the body of a log entry. */
export function encodeBody(body: EntryBody): Uint8Array {
  return encode(body);
}

/**
 * Decodes the body of a committed entry. A manager of this cluster wrote it, so only its top-level
 * structure is checked.
 */
export function decodeBody(data: Uint8Array): EntryBody {
  const body = decode(data, "a log entry");
  if (!isRecord(body) || typeof body["proposalId"] !== "string" || !Array.isArray(body["groups"])) {
    throw failure("invalid", "decoding a log entry: it is not a list of action groups");
  }
  return body as unknown as EntryBody;
}

/** Encodes a snapshot of the store. */
export function encodeStore(snapshot: StoreSnapshot): Uint8Array {
  return encode(snapshot);
}

/** Encodes a snapshot of the store, yielding after every `snapshotRowsPerSliceMax` rows. */
export function* encodeStoreInSteps({ index, tables }: StoreSnapshot): Steps<Uint8Array> {
  const tableEntries = Object.entries<readonly unknown[]>(tables);
  const slices: Uint8Array[] = [];
  let parts = [
    header(map32, 2),
    ...["index", index, "tables"].map(encode),
    header(map32, tableEntries.length),
  ];
  for (const [name, rows] of tableEntries) {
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
  let offset = 0;
  for (const slice of slices) {
    if (offset > 0) yield;
    bytes.set(slice, offset);
    offset += slice.length;
  }
  return bytes;
}

/** Returns the header of a msgpack array or map with `count` members. */
function header(format: number, count: number): Uint8Array {
  return Uint8Array.of(format, count >>> 24, count >>> 16, count >>> 8, count);
}

/** Decodes a snapshot of the store. */
export function decodeStore(data: Uint8Array): StoreSnapshot {
  return runToCompletion(decodeStoreInSteps(data));
}

/** Like `decodeStore`, but yields after every `snapshotRowsPerSliceMax` rows. */
export function* decodeStoreInSteps(data: Uint8Array): Steps<StoreSnapshot> {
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

/**
 * Parses a snapshot's outer maps and arrays manually, so that msgpackr can decode the rows in
 * batches.
 */
class SnapshotReader {
  readonly #data: Buffer;
  #offset = 0;

  constructor(data: Uint8Array) {
    this.#data = Buffer.from(data.buffer, data.byteOffset, data.byteLength);
  }

  /** Returns the number of members of the map or array that begins here. */
  header(kind: "map" | "array"): number {
    const [fixedFormat, format32] = kind === "map" ? [fixMap, map32] : [fixArray, array32];
    const format = this.#data[this.#offset++] ?? 0;
    if ((format & 0xf0) === fixedFormat) return format & 0x0f;
    // The format with a 16-bit length precedes the one with a 32-bit length.
    const bytes = format === format32 ? 4 : format === format32 - 1 ? 2 : 0;
    this.#offset += bytes;
    if (bytes === 0 || this.#offset > this.#data.length) throw this.invalid("it holds no tables");
    return this.#data.readUIntBE(this.#offset - bytes, bytes);
  }

  values(count: number): unknown[] {
    const values: unknown[] = [];
    const start = this.#offset;
    try {
      packr.unpackMultiple(this.#data.subarray(start), (value, _start, end = 0) => {
        this.#offset = start + end;
        return values.push(value) < count;
      });
    } catch (error) {
      throw this.invalid(String(error));
    }
    if (values.length < count) throw this.invalid("it is truncated");
    return values;
  }

  isAtEnd(): boolean {
    return this.#offset === this.#data.length;
  }

  invalid(reason: string): Error {
    return failure("invalid", `decoding a snapshot of ${this.#data.length} bytes: ${reason}`);
  }
}

/** Returns whether the value is an integer from 0 to 2^53-1. */
function isIndex(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
