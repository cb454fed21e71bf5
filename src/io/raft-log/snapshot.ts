/**
 * The format of a snapshot file: a header with a checksum of the whole file, followed by the
 * membership and the data. The membership and the data are encrypted if the log is encrypted.
 */
import { crc32c } from "../../lib/crc32c.ts";
import type { Steps } from "../../lib/steps.ts";
import type { Membership, Snapshot } from "../../raft/types.ts";
import { getNumber, putNumber, toDataView } from "./bytes.ts";
import type { LogKey } from "./cipher.ts";

const SNAPSHOT_MAGIC = 0x4e535348; // "HSSN"
/** Version 1 had no encryption. It is still read but no longer written. */
const VERSION = 2;
const HEADER_BYTES = 64;
const VERSION_1_HEADER_BYTES = 48;

/** A snapshot file with a valid checksum, whose payload may still be encrypted. */
export interface SnapshotFrame {
  readonly index: number;
  readonly term: number;
  readonly keyId: string | null;
  readonly membershipBytes: number;
  readonly associatedData: Uint8Array;
  readonly payload: Uint8Array;
}

/**
 * The bounds of the bytes to checksum in one slice, which take about 0.5 and 8 ms. A large snapshot
 * has large slices, because a busy manager appends an entry between any two of them.
 */
const SLICE_BYTES_MIN = 256 * 1024;
const SLICE_BYTES_MAX = 4 * 1024 * 1024;

/** Encodes a snapshot file synchronously. */
export function encodeSnapshot(snapshot: Snapshot, key: LogKey | null): Uint8Array {
  const encoding = encodeSnapshotInSlices(snapshot, key);
  for (;;) {
    const step = encoding.next();
    if (step.done === true) return step.value;
  }
}

/**
 * Encodes a snapshot file in slices, because checksumming megabytes in one step would delay every
 * pending write.
 */
export function* encodeSnapshotInSlices(snapshot: Snapshot, key: LogKey | null): Steps<Uint8Array> {
  const membership = new TextEncoder().encode(JSON.stringify(snapshot.membership));
  const plainBytes = membership.length + snapshot.data.length;
  const bytes = new Uint8Array(HEADER_BYTES + plainBytes + (key?.overheadBytes ?? 0));
  const view = toDataView(bytes);
  view.setUint32(0, SNAPSHOT_MAGIC, true);
  view.setUint32(4, VERSION, true);
  putNumber(view, 16, snapshot.index);
  putNumber(view, 24, snapshot.term);
  view.setUint32(32, membership.length, true);
  putNumber(view, 40, bytes.length - HEADER_BYTES);
  view.setBigUint64(48, key === null ? 0n : BigInt(`0x${key.id}`), true);
  const payload = bytes.subarray(HEADER_BYTES);
  if (key === null) {
    payload.set(membership);
    payload.set(snapshot.data, membership.length);
  } else yield* key.sealInSteps([membership, snapshot.data], associatedDataBytes(bytes), payload);
  let checksum = crc32c(bytes.subarray(0, 8));
  const sliceBytes = Math.min(Math.max(bytes.length >>> 4, SLICE_BYTES_MIN), SLICE_BYTES_MAX);
  for (let offset = 12; offset < bytes.length; offset += sliceBytes) {
    yield;
    checksum = crc32c(bytes.subarray(offset, offset + sliceBytes), checksum);
  }
  view.setUint32(8, checksum, true);
  return bytes;
}

/** Parses a snapshot file. Returns null if it is incomplete or corrupt. */
export function parseSnapshotFrame(bytes: Uint8Array): SnapshotFrame | null {
  if (bytes.length < VERSION_1_HEADER_BYTES) return null;
  const view = toDataView(bytes);
  if (view.getUint32(0, true) !== SNAPSHOT_MAGIC) return null;
  const version = view.getUint32(4, true);
  if (version === 1) return parseVersion1Frame(bytes, view);
  if (version !== VERSION || bytes.length < HEADER_BYTES) return null;
  const checksum = crc32c(bytes.subarray(12), crc32c(bytes.subarray(0, 8)));
  if (view.getUint32(8, true) !== checksum || HEADER_BYTES + getNumber(view, 40) !== bytes.length) {
    return null;
  }
  const keyId = view.getBigUint64(48, true);
  return {
    index: getNumber(view, 16),
    term: getNumber(view, 24),
    keyId: keyId === 0n ? null : keyId.toString(16).padStart(16, "0"),
    membershipBytes: view.getUint32(32, true),
    associatedData: associatedDataBytes(bytes),
    payload: bytes.subarray(HEADER_BYTES),
  };
}

/** Decodes the snapshot in `frame`. Returns null if `key` cannot decrypt it. */
export function openSnapshot(frame: SnapshotFrame, key: LogKey | null): Snapshot | null {
  const plaintext = key === null ? frame.payload : key.open(frame.payload, frame.associatedData);
  if (plaintext === null) return null;
  const { index, term, membershipBytes } = frame;
  const text = new TextDecoder().decode(plaintext.subarray(0, membershipBytes));
  return {
    index,
    term,
    membership: JSON.parse(text) as Membership,
    data: plaintext.subarray(membershipBytes),
  };
}

function parseVersion1Frame(bytes: Uint8Array, view: DataView): SnapshotFrame | null {
  const checksum = crc32c(bytes.subarray(16), crc32c(bytes.subarray(0, 8)));
  if (view.getUint32(8, true) !== checksum) return null;
  const membershipBytes = view.getUint32(32, true);
  if (VERSION_1_HEADER_BYTES + membershipBytes + getNumber(view, 40) !== bytes.length) return null;
  return {
    index: getNumber(view, 16),
    term: getNumber(view, 24),
    keyId: null,
    membershipBytes,
    associatedData: bytes.subarray(0, 0),
    payload: bytes.subarray(VERSION_1_HEADER_BYTES),
  };
}

/**
 * Returns the associated data for encryption, which identifies the snapshot so that one snapshot's
 * payload cannot be passed off as another's.
 */
function associatedDataBytes(bytes: Uint8Array): Uint8Array {
  return bytes.subarray(16, 40);
}
