/**
 * Encodes and decodes values with msgpack. Each log entry and snapshot is self-contained and shares
 * no state with others.
 */

import type { Packr as TypedPackr } from "msgpackr";
// This entry point omits the native string extractor. Its strings are slices of the whole message, so each ID in a stored
// row would keep its entire log entry in memory.
import { Packr } from "msgpackr/pack";
import { failure } from "../lib/errors.ts";
import type { Steps } from "../lib/steps.ts";
import type { Task } from "../model/task.ts";
import type { EntryBody, SnapshotBatch, SnapshotBatches, StoreSnapshot } from "../store/types.ts";
import { packedTasksPerBatch, plainTasksBytesMax, snapshotRowsPerSliceMax } from "./limits.ts";
import { type PackedBatch, TaskPacker, TaskUnpacker } from "./packed-tasks.ts";

/** Format bytes from the msgpack specification. */
const fixMap = 0x80;
const fixArray = 0x90;
const array32 = 0xdd;
const map32 = 0xdf;
const bin32 = 0xc6;
const copyBytesPerStep = 1024 * 1024;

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

/**
 * Encodes a snapshot of the store, yielding after each batch of rows. With `canPack`, tasks that
 * exceed `plainTasksBytesMax` are packed, which needs the feature level `packedSnapshots`.
 */
export function* encodeStoreInSteps(
  { index, tables }: StoreSnapshot,
  { canPack }: { readonly canPack: boolean } = { canPack: false },
): Steps<Uint8Array> {
  const tableEntries = Object.entries<readonly unknown[]>(tables);
  const slices = [
    header(map32, 2),
    ...["index", index, "tables"].map(encode),
    header(map32, tableEntries.length),
  ];
  for (const [name, rows] of tableEntries) {
    const bytesMax = name === "tasks" && canPack ? plainTasksBytesMax : Number.POSITIVE_INFINITY;
    const table = (yield* encodeRows(rows, bytesMax)) ?? (yield* packTasks(rows as Task[]));
    slices.push(encode(name));
    for (const slice of table) slices.push(slice);
  }
  return yield* joinInSteps(slices);
}

/** Returns null as soon as the rows take more than `bytesMax`. */
function* encodeRows(rows: readonly unknown[], bytesMax: number): Steps<Uint8Array[] | null> {
  const slices = [header(array32, rows.length)];
  let bytes = 0;
  for (let start = 0; start < rows.length; start += snapshotRowsPerSliceMax) {
    if (start > 0) yield;
    const batch = rows.slice(start, start + snapshotRowsPerSliceMax);
    // The header of the batch's own array is left out.
    const slice = encode(batch).subarray(batch.length < 16 ? 1 : 3);
    slices.push(slice);
    bytes += slice.length;
    if (bytes > bytesMax) return null;
  }
  return slices;
}

/**
 * The batches are wrapped in a map. An earlier release expects an array, so it refuses the snapshot
 * instead of loading it without tasks.
 */
function* packTasks(tasks: readonly Task[]): Steps<Uint8Array[]> {
  const batchCount = Math.ceil(tasks.length / packedTasksPerBatch);
  const slices = [header(map32, 1), encode("packed"), header(array32, batchCount)];
  const packer = new TaskPacker();
  for (let start = 0; start < tasks.length; start += packedTasksPerBatch) {
    yield;
    slices.push(encode(packer.pack(tasks.slice(start, start + packedTasksPerBatch))));
  }
  return slices;
}

/** Encodes `record` with one more member, whose bytes are copied in steps. */
export function encodeWithBytesInSteps(
  record: object,
  name: string,
  bytes: Uint8Array,
): Steps<Uint8Array> {
  // The last two bytes are the empty value.
  const start = encode({ ...record, [name]: Buffer.alloc(0) }).subarray(0, -2);
  return joinInSteps([start, header(bin32, bytes.length), bytes]);
}

/** Empties `parts`, so that each part is released as soon as it is copied. */
function* joinInSteps(parts: Uint8Array[]): Steps<Uint8Array> {
  const bytes = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  let pauseAt = copyBytesPerStep;
  for (let part = parts.shift(); part !== undefined; part = parts.shift()) {
    if (part.length > copyBytesPerStep) parts.unshift(part.subarray(copyBytesPerStep));
    const piece = part.subarray(0, copyBytesPerStep);
    bytes.set(piece, offset);
    offset += piece.length;
    if (offset < pauseAt) continue;
    pauseAt = offset + copyBytesPerStep;
    yield;
  }
  return bytes;
}

/** Returns the header of a msgpack array, map or binary value of length `count`. */
function header(format: number, count: number): Uint8Array {
  return Uint8Array.of(format, count >>> 24, count >>> 16, count >>> 8, count);
}

/** Decodes a snapshot of the store, in batches of rows. */
export function* decodeStore(data: Uint8Array): SnapshotBatches {
  const reader = new SnapshotReader(data);
  let index: unknown;
  let hasTables = false;
  for (let members = reader.header("map"); members > 0; members--) {
    const [key] = reader.values(1);
    hasTables ||= key === "tables";
    if (key === "tables") yield* readTables(reader);
    else if (key === "index") [index] = reader.values(1);
    else reader.values(1);
  }
  if (!hasTables || !isIndex(index)) throw reader.invalid("it holds no tables");
  if (!reader.isAtEnd()) throw reader.invalid("data follows its end");
  return index;
}

function* readTables(reader: SnapshotReader): Generator<SnapshotBatch> {
  for (let count = reader.header("map"); count > 0; count--) {
    const table = String(reader.values(1)[0]);
    if (table === "tasks" && reader.isAt(map32)) {
      for (const rows of readPackedTasks(reader)) yield { table, rows, isUnpacked: true };
    } else for (const rows of readRows(reader)) yield { table, rows };
  }
}

function* readRows(reader: SnapshotReader): Generator<unknown[]> {
  for (let left = reader.header("array"); left > 0; left -= snapshotRowsPerSliceMax) {
    yield reader.values(Math.min(left, snapshotRowsPerSliceMax));
  }
}

function* readPackedTasks(reader: SnapshotReader): Generator<unknown[]> {
  if (reader.header("map") !== 1 || reader.values(1)[0] !== "packed") {
    throw reader.invalid("its tasks have a form that this release does not support");
  }
  const unpacker = new TaskUnpacker();
  const unpack = (batch: unknown): unknown[] => {
    try {
      return unpacker.unpack(batch as PackedBatch);
    } catch (error) {
      throw reader.invalid(String(error));
    }
  };
  for (let left = reader.header("array"); left > 0; left--) yield unpack(reader.values(1)[0]);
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

  isAt(format: number): boolean {
    return this.#data[this.#offset] === format;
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
