/**
 * The on-disk format of the Raft log. Numbers are little-endian, and 64-bit fields hold only safe
 * integers.
 *
 * A segment is a 64-byte header, followed by records and then zeros. A record is a 32-byte header
 * and a payload, padded to a multiple of 8 bytes.
 *
 * Each record is one write, so a torn write loses either a whole group of saves or nothing. The
 * checksum covers the encrypted bytes, so corruption can be distinguished from a wrong key, and a
 * log can be checked without its key.
 */
import { assert } from "../../lib/assert.ts";
import { crc32c } from "../../lib/crc32c.ts";
import type { Entry, HardState } from "../../raft/types.ts";
import { getNumber, putNumber, toDataView } from "./bytes.ts";
import type { LogKey } from "./cipher.ts";

export const SEGMENT_HEADER_BYTES: number = 64;
export const RECORD_HEADER_BYTES: number = 32;
/** The maximum payload of one record, which is also the limit for one save. */
const RECORD_BYTES_MAX: number = 1024 * 1024 * 1024;
/** Version 1 had no encryption. It is still read but no longer written. */
const VERSION = 2;
const SEGMENT_MAGIC = 0x4c525348; // "HSRL"
const RECORD_MAGIC = 0x43525348; // "HSRC"
const KINDS: readonly Entry["kind"][] = ["normal", "membership", "empty"];
const NO_VOTE = 0xffff;
/** The size of an entry's header within a record: its term, kind and length. */
const ENTRY_HEADER_BYTES = 13;

/** The header of a segment. */
export interface SegmentHeader {
  /** The segment's number. Segments are numbered consecutively from 1. */
  readonly number: number;
  /** The number of the segment's first record. Records are numbered from 1 across all segments. */
  readonly firstRecord: number;
  /** The index of the last log entry before this segment. */
  readonly lastIndexBefore: number;
  /** The ID of the key that encrypts the segment's records, or null if they are not encrypted. */
  readonly keyId: string | null;
}
/** Identifies the log's current snapshot file and the first entry index to keep. */
export interface SnapshotMark {
  readonly index: number;
  readonly term: number;
  readonly keepFrom: number;
}
/**
 * The content of one write. Every record repeats the hard state and the snapshot mark, so that old
 * segments can be deleted without losing them.
 */
export interface LogRecord {
  readonly number: number;
  readonly hardState: HardState;
  readonly mark: SnapshotMark | null;
  /** True if the snapshot replaced the whole log, which discards all entries before this record. */
  readonly install: boolean;
  /** The entries. They replace any existing entries from the first one's index onward. */
  readonly entries: readonly Entry[];
}
/** A record with a valid checksum, whose payload may still be encrypted. */
export interface Frame {
  readonly number: number;
  readonly firstIndex: number;
  /** Additional data that the encryption authenticates besides the payload. */
  readonly associatedData: Uint8Array;
  readonly payload: Uint8Array;
  /** The offset of the next record. */
  readonly nextOffset: number;
}

export function encodeSegmentHeader(header: SegmentHeader): Uint8Array {
  const bytes = new Uint8Array(SEGMENT_HEADER_BYTES);
  const view = toDataView(bytes);
  view.setUint32(0, SEGMENT_MAGIC, true);
  view.setUint32(4, VERSION, true);
  putNumber(view, 16, header.number);
  putNumber(view, 24, header.firstRecord);
  putNumber(view, 32, header.lastIndexBefore);
  putKeyId(view, 40, header.keyId);
  view.setUint32(8, crc32c(bytes.subarray(16), crc32c(bytes.subarray(0, 8))), true);
  return bytes;
}

/** Decodes the header at the start of `bytes`. Returns null if it is not a valid header. */
export function decodeSegmentHeader(bytes: Uint8Array): SegmentHeader | null {
  if (bytes.length < SEGMENT_HEADER_BYTES) return null;
  const head = bytes.subarray(0, SEGMENT_HEADER_BYTES);
  const view = toDataView(head);
  const version = view.getUint32(4, true);
  if (view.getUint32(0, true) !== SEGMENT_MAGIC || version < 1 || version > VERSION) return null;
  const checksum = crc32c(head.subarray(16), crc32c(head.subarray(0, 8)));
  if (view.getUint32(8, true) !== checksum) return null;
  return {
    number: getNumber(view, 16),
    firstRecord: getNumber(view, 24),
    lastIndexBefore: getNumber(view, 32),
    keyId: getKeyId(view, 40),
  };
}

/** Returns the size of `record` in a segment that is encrypted with `key`. */
export function recordBytes(record: LogRecord, key: LogKey | null): number {
  const length = payloadBytes(record) + (key?.overheadBytes ?? 0);
  assert(length <= RECORD_BYTES_MAX, "one save fits in one record");
  return RECORD_HEADER_BYTES + align(length);
}

/**
 * Encodes `record` into `bytes`, which must be exactly `recordBytes(record, key)` long and is
 * overwritten.
 */
export function encodeRecord(record: LogRecord, bytes: Uint8Array, key: LogKey | null): void {
  const view = toDataView(bytes);
  const plainBytes = payloadBytes(record);
  const length = plainBytes + (key?.overheadBytes ?? 0);
  const end = RECORD_HEADER_BYTES + length;
  assert(align(end) === bytes.length, "the buffer has the size of the encoded record");
  view.setUint32(0, RECORD_MAGIC, true);
  view.setUint32(4, length, true);
  view.setUint32(12, 0, true);
  putNumber(view, 16, record.number);
  putNumber(view, 24, record.entries[0]?.index ?? 0);
  const payload = bytes.subarray(RECORD_HEADER_BYTES, end);
  if (key === null) encodePayload(record, payload);
  else {
    const plaintext = new Uint8Array(plainBytes);
    encodePayload(record, plaintext);
    key.seal(plaintext, associatedDataBytes(bytes), payload);
  }
  bytes.fill(0, end);
  view.setUint32(8, recordChecksum(bytes.subarray(0, end)), true);
}

/** Returns the record at `offset`, or null if it is incomplete or corrupt. */
export function frameAt(bytes: Uint8Array, offset: number): Frame | null {
  if (offset + RECORD_HEADER_BYTES > bytes.length) return null;
  const head = new DataView(bytes.buffer, bytes.byteOffset + offset, RECORD_HEADER_BYTES);
  if (head.getUint32(0, true) !== RECORD_MAGIC) return null;
  const length = head.getUint32(4, true);
  const end = offset + RECORD_HEADER_BYTES + length;
  if (length > RECORD_BYTES_MAX || end > bytes.length) return null;
  const recordData = bytes.subarray(offset, end);
  if (head.getUint32(8, true) !== recordChecksum(recordData)) return null;
  return {
    number: getNumber(head, 16),
    firstIndex: getNumber(head, 24),
    associatedData: associatedDataBytes(recordData),
    payload: recordData.subarray(RECORD_HEADER_BYTES),
    nextOffset: offset + RECORD_HEADER_BYTES + align(length),
  };
}

/** Decodes the record in `frame`. Returns null if `key` cannot decrypt it. */
export function decodeFrame(frame: Frame, key: LogKey | null): LogRecord | null {
  const plaintext = key === null ? frame.payload : key.open(frame.payload, frame.associatedData);
  return plaintext === null ? null : decodePayload(frame, plaintext);
}

function payloadBytes(record: LogRecord): number {
  const vote = record.hardState.vote;
  let bytes = 1 + 16 + 2 + (vote === null ? 0 : voteBytes(vote).length) + 4;
  if (record.mark !== null) bytes += 24;
  for (const { data } of record.entries) bytes += ENTRY_HEADER_BYTES + data.length;
  return bytes;
}

function encodePayload(record: LogRecord, bytes: Uint8Array): void {
  const view = toDataView(bytes);
  const { hardState, mark, entries } = record;
  view.setUint8(0, (mark === null ? 0 : 1) | (record.install ? 2 : 0));
  putNumber(view, 1, hardState.term);
  putNumber(view, 9, hardState.commit);
  const vote = hardState.vote === null ? null : voteBytes(hardState.vote);
  view.setUint16(17, vote === null ? NO_VOTE : vote.length, true);
  let offset = 19;
  if (vote !== null) {
    assert(vote.length < NO_VOTE, "the ID of the voted-for node fits in its length field");
    bytes.set(vote, offset);
    offset += vote.length;
  }
  if (mark !== null) {
    putNumber(view, offset, mark.index);
    putNumber(view, offset + 8, mark.term);
    putNumber(view, offset + 16, mark.keepFrom);
    offset += 24;
  }
  view.setUint32(offset, entries.length, true);
  offset += 4;
  for (const entry of entries) {
    putNumber(view, offset, entry.term);
    view.setUint8(offset + 8, KINDS.indexOf(entry.kind));
    view.setUint32(offset + 9, entry.data.length, true);
    bytes.set(entry.data, offset + ENTRY_HEADER_BYTES);
    offset += ENTRY_HEADER_BYTES + entry.data.length;
  }
  assert(offset === bytes.length, "the buffer has the size of the encoded payload");
}

/**
 * Decodes a payload. Its checksum has been verified, so it has the layout that `encodePayload`
 * produces.
 */
function decodePayload(frame: Frame, bytes: Uint8Array): LogRecord {
  const view = toDataView(bytes);
  const flags = view.getUint8(0);
  const term = getNumber(view, 1);
  const commit = getNumber(view, 9);
  const voteLength = view.getUint16(17, true);
  let offset = 19;
  let vote: string | null = null;
  if (voteLength !== NO_VOTE) {
    vote = new TextDecoder().decode(bytes.subarray(offset, offset + voteLength));
    offset += voteLength;
  }
  let mark: SnapshotMark | null = null;
  if ((flags & 1) !== 0) {
    const [index, markTerm, keepFrom] = [0, 8, 16].map((fieldOffset) =>
      getNumber(view, offset + fieldOffset),
    );
    assert(
      index !== undefined && markTerm !== undefined && keepFrom !== undefined,
      "a snapshot mark has three numbers",
    );
    mark = { index, term: markTerm, keepFrom };
    offset += 24;
  }
  const count = view.getUint32(offset, true);
  offset += 4;
  const entries: Entry[] = [];
  for (let i = 0; i < count; i += 1) {
    const kind = KINDS[view.getUint8(offset + 8)];
    assert(kind !== undefined, "a record with a valid checksum has only known entry kinds");
    const length = view.getUint32(offset + 9, true);
    const start = offset + ENTRY_HEADER_BYTES;
    // Copy the data, so that the entry does not keep the whole segment in memory.
    const data = new Uint8Array(bytes.subarray(start, start + length));
    entries.push({ index: frame.firstIndex + i, term: getNumber(view, offset), kind, data });
    offset = start + length;
  }
  const { number } = frame;
  return { number, hardState: { term, vote, commit }, mark, install: (flags & 2) !== 0, entries };
}

/**
 * Returns the checksum of a record, which covers everything except the magic number and the
 * checksum itself.
 */
function recordChecksum(bytes: Uint8Array): number {
  return crc32c(bytes.subarray(12), crc32c(bytes.subarray(4, 8)));
}

/**
 * Returns the associated data for encryption: the record's number and first index. The length is
 * implicitly authenticated by the ciphertext.
 */
function associatedDataBytes(record: Uint8Array): Uint8Array {
  return record.subarray(12, RECORD_HEADER_BYTES);
}

let lastVote: { readonly vote: string; readonly bytes: Uint8Array } | null = null;

/**
 * Encodes the ID of the voted-for node. The result is cached, because thousands of records have the
 * same vote.
 */
function voteBytes(vote: string): Uint8Array {
  if (lastVote?.vote !== vote) lastVote = { vote, bytes: new TextEncoder().encode(vote) };
  return lastVote.bytes;
}

function putKeyId(view: DataView, offset: number, keyId: string | null): void {
  assert(keyId === null || /^[0-9a-f]{16}$/.test(keyId), "a key id is 16 hexadecimal digits");
  view.setBigUint64(offset, keyId === null ? 0n : BigInt(`0x${keyId}`), true);
}

function getKeyId(view: DataView, offset: number): string | null {
  const id = view.getBigUint64(offset, true);
  return id === 0n ? null : id.toString(16).padStart(16, "0");
}

function align(bytes: number): number {
  return Math.ceil(bytes / 8) * 8;
}
