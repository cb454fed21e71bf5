/**
 * Recovers the Raft log after a shutdown or crash. A torn tail is truncated, because that save was
 * never acknowledged. Corruption before the tail stops the manager, because continuing without an
 * acknowledged entry could lose committed state.
 */
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Entry, HardState, SavedState, Snapshot } from "../../raft/types.ts";
import { findKey, type LogCipher, type LogKey } from "./cipher.ts";
import {
  decodeFrame,
  decodeSegmentHeader,
  frameAt,
  type LogRecord,
  SEGMENT_HEADER_BYTES,
  type SegmentHeader,
  type SnapshotMark,
} from "./format.ts";
import type { LogDisk } from "./log-disk.ts";
import { openSnapshot, parseSnapshotFrame } from "./snapshot.ts";

/** A segment file on disk. */
export interface Segment extends SegmentHeader {
  readonly name: string;
  readonly bytes: number;
}
/** The recovered state of the log, and the position at which writing resumes. */
export interface Recovered {
  readonly state: SavedState;
  readonly mark: SnapshotMark | null;
  readonly lastIndex: number;
  readonly nextRecord: number;
  /** The segments in order. There is at least one, and the last is the active segment. */
  readonly segments: readonly Segment[];
  readonly writeOffset: number;
  /**
   * The size of the torn tail. These bytes start at `writeOffset` and must be zeroed before
   * anything is written there.
   */
  readonly tornTailBytes: number;
  /**
   * True if the last segment's header is missing or incomplete, because the segment was created
   * just before the crash.
   */
  readonly headerMissing: boolean;
  /**
   * The ID of the key that encrypts the snapshot. Null if it is unencrypted or there is no
   * snapshot.
   */
  readonly snapshotKeyId: string | null;
  /**
   * The files that are no longer needed: incomplete snapshots, and superseded snapshots and
   * segments.
   */
  readonly leftovers: readonly string[];
}

export const SPARE_NAME = "spare";

export function segmentName(number: number): string {
  return `segment-${String(number).padStart(16, "0")}`;
}
export function snapshotName(mark: Pick<SnapshotMark, "index" | "term">): string {
  return `snapshot-${String(mark.index).padStart(16, "0")}-${String(mark.term).padStart(16, "0")}`;
}

/**
 * The advice for an unrecoverable log. It never suggests removing only the log, because a voter
 * that has forgotten its votes may elect a leader that lacks committed entries.
 */
export const lostLogRemedy: string =
  "Restore the directory from a backup of this node; or, if other managers are running, remove this node there (`docker node demote`, then `docker node rm --force`), remove the `swarm` directory that holds this log, and join again as a new node.";

/** A file of the log cannot be read. */
export class LogFileError extends ShoalError {
  readonly path: string;
  /** The position of the damage, or null if the file's key is missing. */
  readonly offset: number | null;
  constructor(path: string, offset: number | null, message: string) {
    super("internal", message);
    this.path = path;
    this.offset = offset;
  }
}

/** Returns the error for a corrupt log, including the two ways to recover. */
export function corruptLogError(
  disk: LogDisk,
  name: string,
  offset: number,
  reason: string,
): ShoalError {
  return new LogFileError(
    `${disk.path}/${name}`,
    offset,
    `opening the raft log: ${disk.path}/${name} is damaged at byte ${offset}: ${reason}. ` +
      `Nothing was changed. ${lostLogRemedy}`,
  );
}

/**
 * Returns the error for data whose key is not available. The file may be intact, so it is not
 * reported as damaged.
 */
export function missingKeyError(path: string, keyId: string, cipher: LogCipher | null): ShoalError {
  const keyIds = cipher?.keyIds ?? [];
  const keySource =
    cipher === null
      ? "no key was given"
      : `${cipher.keyFilePath} holds ${keyIds.length === 0 ? "no data key" : `data key ${keyIds.join(" and ")}`}`;
  return new LogFileError(
    path,
    null,
    `opening the raft log: ${path} is encrypted with data key ${keyId}, and ${keySource}. ` +
      `Nothing was changed. Put back the key file that belongs to this log. ${lostLogRemedy}`,
  );
}

/**
 * Reads the log in the directory without changing it. Returns null if there is no log yet. Throws
 * ShoalError("internal") with the file, offset and remedy if data before the tail is corrupt or
 * missing, or with the key ID and key file if a key is not available.
 */
export async function recover(
  disk: LogDisk,
  log: Log,
  cipher: LogCipher | null = null,
): Promise<Recovered | null> {
  const names = (await disk.list()).sort();
  const segmentNames = names.filter((name) => /^segment-\d{16}$/.test(name));
  const snapshotNames = names.filter((name) => /^snapshot-/.test(name));
  if (segmentNames.length === 0) {
    const orphan = snapshotNames.find((name) => !name.endsWith(".tmp"));
    if (orphan === undefined) return null;
    throw corruptLogError(disk, orphan, 0, "there is a snapshot but no log segment");
  }
  // Old segments are removed one by one, but a power failure may undo only some of the removals.
  // Segments before a gap are obsolete, provided that the snapshot covers everything before the
  // segment after the gap.
  const firstUsableIndex = Math.max(
    0,
    segmentNames.findLastIndex(
      (name, offset) =>
        offset > 0 &&
        parseSegmentNumber(name) !== parseSegmentNumber(segmentNames[offset - 1] ?? "") + 1,
    ),
  );
  const replay = new Replay(disk, cipher);
  for (const name of segmentNames.slice(firstUsableIndex)) {
    await replay.replaySegment(name, parseSegmentNumber(name), name === segmentNames.at(-1), log);
  }
  const firstName = segmentNames[firstUsableIndex] ?? "";
  replay.checkContinuity(firstName, firstUsableIndex > 0);
  const snapshot = await readSnapshot(disk, replay.mark, cipher);
  const currentSnapshotName = replay.mark === null ? null : snapshotName(replay.mark);
  return {
    state: replay.state(snapshot?.snapshot ?? null),
    mark: replay.mark,
    lastIndex: replay.lastIndex,
    nextRecord: replay.nextRecord,
    segments: replay.segments,
    writeOffset: replay.writeOffset,
    tornTailBytes: replay.tornTailBytes,
    headerMissing: replay.headerMissing,
    snapshotKeyId: snapshot?.keyId ?? null,
    leftovers: [
      ...segmentNames.slice(0, firstUsableIndex),
      ...snapshotNames.filter((name) => name !== currentSnapshotName),
    ],
  };
}

async function readSnapshot(
  disk: LogDisk,
  mark: SnapshotMark | null,
  cipher: LogCipher | null,
): Promise<{ readonly snapshot: Snapshot; readonly keyId: string | null } | null> {
  if (mark === null) return null;
  const name = snapshotName(mark);
  let bytes: Uint8Array;
  try {
    bytes = await disk.read(name);
  } catch (error) {
    const reason = `the log's current snapshot cannot be read: ${errorMessage(error)}`;
    throw corruptLogError(disk, name, 0, reason);
  }
  const frame = parseSnapshotFrame(bytes);
  if (frame === null || frame.index !== mark.index || frame.term !== mark.term) {
    throw corruptLogError(disk, name, 0, "the snapshot's checksum does not match");
  }
  const key = findKey(cipher, frame.keyId);
  if (key === undefined) throw missingKeyError(`${disk.path}/${name}`, frame.keyId ?? "", cipher);
  const snapshot = openSnapshot(frame, key);
  if (snapshot === null)
    throw corruptLogError(disk, name, 0, describeDecryptionFailure(frame.keyId));
  return { snapshot, keyId: frame.keyId };
}

/**
 * Describes data that has a valid checksum but cannot be decrypted. A disk fault cannot cause this.
 */
export function describeDecryptionFailure(keyId: string | null): string {
  return `its checksum is valid, but data key ${keyId} cannot decrypt it: it was copied from another log or deliberately modified`;
}

/** Replays the records in order to rebuild the log's state. */
class Replay {
  readonly segments: Segment[] = [];
  nextRecord = 1;
  mark: SnapshotMark | null = null;
  writeOffset = SEGMENT_HEADER_BYTES;
  tornTailBytes = 0;
  headerMissing = false;
  readonly #disk: LogDisk;
  readonly #cipher: LogCipher | null;
  #hardState: HardState = { term: 0, vote: null, commit: 0 };
  /** The index before the first element of `#entries`. */
  #baseIndex = 0;
  #entries: Entry[] = [];
  /** The most recently read segment, and the end of its last valid record. */
  #previousSegment: {
    readonly name: string;
    readonly bytes: Uint8Array;
    readonly end: number;
  } | null = null;

  constructor(disk: LogDisk, cipher: LogCipher | null) {
    this.#disk = disk;
    this.#cipher = cipher;
  }

  get lastIndex(): number {
    return this.#baseIndex + this.#entries.length;
  }

  async replaySegment(name: string, number: number, isLast: boolean, log: Log): Promise<void> {
    const bytes = await this.#disk.read(name);
    const first = this.segments.length === 0;
    const header = this.#readHeader(name, number, bytes, first, isLast);
    this.segments.push({ ...header, name, bytes: bytes.length });
    if (first) {
      this.nextRecord = header.firstRecord;
      this.#baseIndex = header.lastIndexBefore;
    } else if (header.firstRecord !== this.nextRecord) {
      const previous = this.segments.at(-2)?.name ?? name;
      throw corruptLogError(
        this.#disk,
        previous,
        this.writeOffset,
        `record ${this.nextRecord} is missing or broken, though ${name} continues with record ${header.firstRecord}`,
      );
    }
    const key = this.#requireKey(name, header.keyId);
    let offset = SEGMENT_HEADER_BYTES;
    for (;;) {
      const frame = frameAt(bytes, offset);
      if (frame === null) break;
      if (frame.number !== this.nextRecord) {
        const reason = `it holds record ${frame.number} where record ${this.nextRecord} belongs`;
        throw corruptLogError(this.#disk, name, offset, reason);
      }
      const record = decodeFrame(frame, key);
      if (record === null)
        throw corruptLogError(this.#disk, name, offset, describeDecryptionFailure(header.keyId));
      this.#applyRecord(name, offset, record);
      offset = frame.nextOffset;
    }
    this.writeOffset = offset;
    this.#previousSegment = { name, bytes, end: offset };
    if (isLast) this.#checkTail(name, bytes, offset, log);
  }

  #readHeader(
    name: string,
    number: number,
    bytes: Uint8Array,
    isFirst: boolean,
    isLast: boolean,
  ): SegmentHeader {
    const header = decodeSegmentHeader(bytes);
    if (header !== null && header.number === number) return header;
    // A segment's header is written together with its first record, so it can be torn. That is
    // acceptable only for the last segment, and only if it has no valid record, because then
    // nothing in it was acknowledged.
    const isUnwritten =
      bytes.length >= SEGMENT_HEADER_BYTES && findRecord(bytes, SEGMENT_HEADER_BYTES, 0) === null;
    if (!isUnwritten || !isLast || (isFirst && number !== 1)) {
      throw corruptLogError(this.#disk, name, 0, "the segment's header is broken");
    }
    this.#checkPreviousSegment(name);
    this.headerMissing = true;
    return {
      number,
      firstRecord: this.nextRecord,
      lastIndexBefore: this.lastIndex,
      keyId: this.#cipher?.current.id ?? null,
    };
  }

  /**
   * Checks that the previous segment has only zeros after its last valid record. A new segment is
   * started only after the previous one is durable, so any other data is a corrupt, acknowledged
   * record. This check is needed if the header of the segment `nextName` is torn, because its first
   * record number is then unknown.
   */
  #checkPreviousSegment(nextName: string): void {
    const previous = this.#previousSegment;
    if (previous === null || usedBytes(previous.bytes) <= previous.end) return;
    const reason = `record ${this.nextRecord} is broken, though ${nextName} was started after it`;
    throw corruptLogError(this.#disk, previous.name, previous.end, reason);
  }

  #requireKey(name: string, keyId: string | null): LogKey | null {
    const key = findKey(this.#cipher, keyId);
    if (key === undefined)
      throw missingKeyError(`${this.#disk.path}/${name}`, keyId ?? "", this.#cipher);
    return key;
  }

  #applyRecord(name: string, offset: number, record: LogRecord): void {
    this.nextRecord += 1;
    this.#hardState = record.hardState;
    this.mark = record.mark;
    if (record.install && record.mark !== null) {
      this.#baseIndex = record.mark.index;
      this.#entries = [];
    }
    const first = record.entries[0];
    if (first !== undefined) {
      if (first.index > this.lastIndex + 1) {
        const reason = `its entries begin at ${first.index}, but the log before it ends at ${this.lastIndex}`;
        throw corruptLogError(this.#disk, name, offset, reason);
      }
      if (first.index <= this.#baseIndex) {
        this.#baseIndex = first.index - 1;
        this.#entries = [];
      }
      this.#entries.length = first.index - 1 - this.#baseIndex;
      for (const entry of record.entries) this.#entries.push(entry);
    }
    const keepFrom = record.mark?.keepFrom ?? 1;
    if (keepFrom - 1 > this.#baseIndex) {
      this.#entries.splice(0, keepFrom - 1 - this.#baseIndex);
      this.#baseIndex = keepFrom - 1;
    }
  }

  /**
   * Checks the data after the last valid record of the last segment, which is either empty, a torn
   * save, or corruption.
   */
  #checkTail(name: string, bytes: Uint8Array, offset: number, log: Log): void {
    const end = usedBytes(bytes);
    if (end <= offset) return;
    const nextValidOffset = findRecord(bytes, offset, this.nextRecord);
    if (nextValidOffset !== null) {
      const reason = `record ${this.nextRecord} is broken, though there is a good record at byte ${nextValidOffset}`;
      throw corruptLogError(this.#disk, name, offset, reason);
    }
    this.tornTailBytes = end - offset;
    log.warn(
      { file: `${this.#disk.path}/${name}`, offset, bytes: this.tornTailBytes },
      "raft log: truncated a torn last save, which was never acknowledged",
    );
  }

  /**
   * Checks that the entries continue from the snapshot, or from the start of the log, and reach the
   * commit index.
   */
  checkContinuity(firstName: string, afterGap: boolean): void {
    const snapshotIndex = this.mark === null ? 0 : this.mark.index;
    if (this.#baseIndex > snapshotIndex && afterGap) {
      const missing = segmentName(parseSegmentNumber(firstName) - 1);
      throw corruptLogError(
        this.#disk,
        missing,
        0,
        "this segment is missing, though there are later ones",
      );
    }
    if (this.#baseIndex > snapshotIndex) {
      const reason = `entries ${snapshotIndex + 1} to ${this.#baseIndex} are missing: segments before this one are gone`;
      throw corruptLogError(this.#disk, firstName, 0, reason);
    }
    if (this.#hardState.commit > Math.max(this.lastIndex, snapshotIndex)) {
      const reason = `entry ${this.#hardState.commit} was committed, but the log ends at ${this.lastIndex}`;
      throw corruptLogError(
        this.#disk,
        this.segments.at(-1)?.name ?? firstName,
        this.writeOffset,
        reason,
      );
    }
  }

  state(snapshot: Snapshot | null): SavedState {
    return { hardState: this.#hardState, snapshot, entries: this.#entries };
  }
}

/** Returns the length of a segment without its trailing zeros. */
export function usedBytes(bytes: Uint8Array): number {
  let end = bytes.length;
  while (end > 0 && bytes[end - 1] === 0) end -= 1;
  return end;
}

/**
 * Returns the offset of the first valid record at or after `startOffset` whose number is at least
 * `numberMin`, or null. Records are aligned to 8 bytes.
 */
export function findRecord(
  bytes: Uint8Array,
  startOffset: number,
  numberMin: number,
): number | null {
  for (let offset = Math.ceil(startOffset / 8) * 8; offset < bytes.length; offset += 8) {
    // Skip zeros cheaply, because they make up most of a segment.
    if (bytes[offset] === 0) continue;
    const found = frameAt(bytes, offset);
    if (found !== null && found.number >= numberMin) return offset;
  }
  return null;
}

export function parseSegmentNumber(name: string): number {
  return Number(name.slice("segment-".length));
}
