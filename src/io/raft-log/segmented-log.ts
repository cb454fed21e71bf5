/**
 * Writes the Raft log. Saves that arrive during a sync are combined into one record, which takes
 * one write and one sync. A failed write or sync disables the log permanently. Snapshots are
 * written concurrently with saves and do not block them.
 */
import { assert, present } from "../../lib/assert.ts";
import { type ErrorCode, errorMessage, failure, type ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { SaveChange } from "../../raft/save-change.ts";
import type { HardState, SavedState, Snapshot, Storage } from "../../raft/types.ts";
import { findKey, type LogCipher, type LogKey } from "./cipher.ts";
import {
  encodeRecord,
  encodeSegmentHeader,
  type LogRecord,
  recordBytes,
  SEGMENT_HEADER_BYTES,
  type SnapshotMark,
} from "./format.ts";
import type { LogDisk, LogFile } from "./log-disk.ts";
import { pruneOldSnapshots, retireSnapshot } from "./old-snapshots.ts";
import { type Recovered, type Segment, SPARE_NAME, segmentName, snapshotName } from "./recovery.ts";
import { encodeSnapshotInSlices } from "./snapshot.ts";
import { estimateSaveBytes, mergeSaves } from "./sync/group.ts";

export interface RaftLog extends Storage {
  /**
   * Returns true if the disk has space for proposals of `bytes` more bytes. If the device is nearly
   * full or the log has failed, the caller must refuse new work. Work in flight still fits into the
   * preallocated segment.
   */
  hasSpaceFor(bytes: number): Promise<boolean>;
  /** Returns how many bytes can still be written to the preallocated segments. */
  reservedBytes(): number;
  /**
   * Returns the index of the last entry that is not encrypted with the current data key, or null if
   * there is none. The old key stays in the key file until a snapshot covers that index.
   */
  lastIndexWithOldKey(): number | null;
  /**
   * Switches to a new data key for all further writes, and resolves when it is durable in the key
   * file. Rejects with ShoalError "failed-precondition" if the previous rotation has not finished.
   * Rejects with "unavailable", without changing anything, if the key file cannot be written.
   */
  rotateKey(): Promise<void>;
}

/**
 * The maximum number of queued saves and compactions. In practice, the Raft driver reaches its own
 * limit on unsaved bytes long before this one.
 */
export const QUEUED_OPERATIONS_MAX = 1024;
/** The maximum number of queued compactions. */
const COMPACTIONS_MAX = 4;
/**
 * The approximate maximum size of the saves in one record, because encoding a record blocks the
 * event loop. A single save may be larger.
 */
export const GROUP_BYTES_MAX: number = 2 * 1024 * 1024;
/** The size of the reusable encoding buffer. A larger record gets its own buffer. */
const BUFFER_BYTES = 256 * 1024;

export interface WriterOptions {
  readonly segmentBytes: number;
  readonly freeMarginBytes: number;
  readonly unlock: () => Promise<void>;
  readonly cipher: LogCipher | null;
  /** Yields to the event loop. Called between the slices of a long operation. */
  readonly nextTurn: () => Promise<void>;
  /** Returns how many superseded snapshots to keep on disk. */
  readonly oldSnapshotsMax: () => number;
}
interface Completion {
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}
interface QueuedSave extends Completion {
  readonly kind: "save";
  readonly change: SaveChange;
}
interface QueuedJob extends Completion {
  readonly kind: "job";
  readonly description: string;
  readonly run: () => Promise<void>;
}
type QueuedOperation = QueuedSave | QueuedJob;

/** The description of a save in error messages. */
const saveDescription = "saving the raft log";

export class SegmentedLog implements RaftLog {
  readonly #disk: LogDisk;
  readonly #log: Log;
  readonly #options: WriterOptions;
  readonly #groupBytesMax: number;
  readonly #buffer: Uint8Array = new Uint8Array(BUFFER_BYTES);
  #recoveredState: SavedState | null;
  #segments: Segment[];
  #file: LogFile;
  #writeOffset: number;
  #nextRecord: number;
  #lastIndex: number;
  #mark: SnapshotMark | null;
  /**
   * The key that encrypts the snapshot of the last durable mark. It is needed until the next mark
   * is durable.
   */
  #snapshotKeyId: string | null;
  #hardState: HardState;
  /** Whether the commit index has advanced since the last record was written. */
  #commitUnsaved = false;
  /**
   * Set permanently by the first failure, because the device's contents are unknown after a failed
   * sync.
   */
  #fatalError: ShoalError | null = null;
  #closed = false;
  /** The queued operations, in order. An operation leaves the queue when it starts. */
  #queue: QueuedOperation[] = [];
  #isProcessingQueue = false;
  /** Resolves when the most recently requested compaction has finished. */
  #compaction: Promise<void> = Promise.resolve();
  #pendingCompactions = 0;
  /**
   * Resolves when all superseded files have been removed. Removals run in sequence, oldest first.
   */
  #removal: Promise<void> = Promise.resolve();
  #pendingRemovals = 0;
  /**
   * The preallocated segment, or null while it is being activated. Resolves to its size, or to 0 if it could
   * not be created.
   */
  #spare: Promise<number> | null = null;
  /** The size of the preallocated segment once it exists, and otherwise 0. */
  #spareBytes = 0;
  #hasSpareFailed = false;
  /** Whether the key file is being written. Two concurrent updates would overwrite each other. */
  #changingKeys = false;

  constructor(
    disk: LogDisk,
    log: Log,
    recovered: Recovered,
    file: LogFile,
    options: WriterOptions,
  ) {
    this.#disk = disk;
    this.#log = log;
    this.#options = options;
    this.#groupBytesMax = Math.min(GROUP_BYTES_MAX, Math.floor(options.segmentBytes / 2));
    this.#recoveredState = recovered.state;
    this.#segments = [...recovered.segments];
    this.#file = file;
    this.#writeOffset = recovered.writeOffset;
    this.#nextRecord = recovered.nextRecord;
    this.#lastIndex = recovered.lastIndex;
    this.#mark = recovered.mark;
    this.#snapshotKeyId = recovered.snapshotKeyId;
    this.#hardState = recovered.state.hardState;
    this.#spare = this.#createSpareSegment();
    // Remove the files and the old key that an interrupted compaction may have left behind.
    this.#removeObsoleteFiles(this.#countObsoleteSegments(), null);
  }

  /**
   * Returns the state that the log held when it was opened. It can be called only once, because the
   * log keeps no entries in memory.
   */
  async load(): Promise<SavedState> {
    this.#assertOpen();
    const state = present(
      this.#recoveredState,
      "the recovered state, which can be loaded only once",
    );
    this.#recoveredState = null;
    return state;
  }

  save(change: SaveChange): Promise<void> {
    this.#assertOpen();
    return new Promise((resolve, reject) => {
      this.#enqueue({ kind: "save", change, resolve, reject });
    });
  }

  /**
   * Writes one small record to the active segment and syncs it on the event loop, if the device has
   * been consistently fast. Returns false if it did nothing.
   */
  saveNow(change: SaveChange): boolean {
    this.#assertOpen();
    if (this.#fatalError !== null) throw this.#fatalError;
    const isSmall = change.snapshot === null && change.entries.length <= 1;
    const isIdle = !this.#isProcessingQueue && this.#queue.length === 0;
    if (!isSmall || !isIdle || !this.#file.canSyncInline()) return false;
    const group = mergeSaves([change], this.#hardState, this.#lastIndex);
    if (group.entries.length === 0 && !group.termOrVoteChanged) return false;
    const record = this.#buildRecord(group.hardState, group.entries, false);
    if (!this.#fitsInActiveSegment(record)) return false;
    this.#hardState = group.hardState;
    this.#lastIndex = group.lastIndex;
    try {
      const bytes = this.#write(record, null);
      this.#file.syncNow();
      this.#advance(bytes);
    } catch (error) {
      throw this.#fail(saveDescription, error);
    }
    return true;
  }

  compact(snapshot: Snapshot, keepFrom: number): Promise<void> {
    this.#assertOpen();
    assert(keepFrom <= snapshot.index + 1, "every discarded entry is in the snapshot");
    assert(this.#pendingCompactions < COMPACTIONS_MAX, "the driver waits for its compactions");
    this.#pendingCompactions += 1;
    const run = this.#compaction.then(() => this.#compactNow(snapshot, keepFrom));
    this.#compaction = run
      .catch(() => {})
      .then(() => {
        this.#pendingCompactions -= 1;
      });
    return run;
  }

  async hasSpaceFor(bytes: number): Promise<boolean> {
    if (this.#fatalError !== null || this.#closed) return false;
    const { segmentBytes, freeMarginBytes } = this.#options;
    const spare = this.#spare;
    // The reserve is taken back as soon as it fits, before any other work is accepted.
    if (spare !== null && (await spare) === 0 && (await this.#disk.freeBytes()) >= segmentBytes) {
      if (this.#spare === spare && !this.#closed) this.#spare = this.#createSpareSegment();
    }
    if (this.#spare !== null && (await this.#spare) === 0) return false;
    return (await this.#disk.freeBytes()) >= bytes + freeMarginBytes;
  }

  reservedBytes(): number {
    return activeSegment(this.#segments).bytes - this.#writeOffset + this.#spareBytes;
  }

  lastIndexWithOldKey(): number | null {
    const entries = this.#lastSegmentIndexWithOldKey();
    if (this.#mark === null || this.#snapshotKeyId === this.#currentKeyId()) return entries;
    return Math.max(entries ?? 0, this.#mark.index);
  }

  async rotateKey(): Promise<void> {
    this.#assertOpen();
    const { cipher } = this.#options;
    assert(cipher !== null, "the log is encrypted when its key is rotated");
    if (cipher.previous !== null || this.#changingKeys) {
      throw failure(
        "failed-precondition",
        `changing the data key of ${this.#disk.path}: the last change is not finished; it finishes when a snapshot covers entry ${this.lastIndexWithOldKey() ?? 0}. Try again then.`,
      );
    }
    this.#changingKeys = true;
    try {
      await cipher.rotate();
    } catch (error) {
      throw failure(
        "unavailable",
        `changing the data key of ${this.#disk.path}: ${errorMessage(error)}; the key is unchanged`,
        error,
      );
    } finally {
      this.#changingKeys = false;
    }
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    try {
      await this.#compaction;
      await this.#enqueueJob("closing the raft log", async () => {
        if (this.#commitUnsaved) await this.#append([], false);
      });
    } catch (error) {
      // The failure has already been logged, and an unsaved commit index is learned again after a
      // restart.
      if (error !== this.#fatalError) throw error;
    } finally {
      await this.#removal;
      await this.#spare;
      await this.#file.close();
      await this.#options.unlock();
    }
  }

  #enqueueJob(description: string, run: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#enqueue({ kind: "job", description, run, resolve, reject });
    });
  }

  #enqueue(operation: QueuedOperation): void {
    if (this.#fatalError !== null) {
      operation.reject(this.#fatalError);
      return;
    }
    assert(this.#queue.length < QUEUED_OPERATIONS_MAX, "the driver waits for its saves");
    this.#queue.push(operation);
    if (!this.#isProcessingQueue) void this.#processQueue();
  }

  /** Processes the queue. Never rejects, because failures are passed to the queued callers. */
  async #processQueue(): Promise<void> {
    this.#isProcessingQueue = true;
    for (;;) {
      const group = this.#takeGroup();
      const [first] = group;
      if (first === undefined) break;
      try {
        if (this.#fatalError !== null) throw this.#fatalError;
        if (first.kind === "job") await first.run();
        else
          await this.#saveGroup(
            group.flatMap((item) => (item.kind === "save" ? [item.change] : [])),
          );
      } catch (error) {
        const fatalError = this.#fail(
          first.kind === "job" ? first.description : saveDescription,
          error,
        );
        for (const { reject } of group) reject(fatalError);
        continue;
      }
      // The callers resume only after the next write has started, so the device is not left idle.
      for (const { resolve } of group) resolve();
    }
    this.#isProcessingQueue = false;
  }

  /** Dequeues the next job, or as many saves as fit into one record. */
  #takeGroup(): QueuedOperation[] {
    let count = 0;
    let bytes = 0;
    for (const next of this.#queue) {
      const mustRunAlone = next.kind === "job" || next.change.snapshot !== null;
      if (count > 0 && mustRunAlone) break;
      if (next.kind === "save") bytes += estimateSaveBytes(next.change);
      if (count > 0 && bytes > this.#groupBytesMax) break;
      count += 1;
      if (mustRunAlone) break;
    }
    return this.#queue.splice(0, count);
  }

  async #saveGroup(changes: readonly SaveChange[]): Promise<void> {
    const [firstChange] = changes;
    const snapshot = firstChange?.snapshot ?? null;
    const previousHardState = this.#hardState;
    const keyId = snapshot === null ? null : await this.#writeSnapshot(snapshot);
    const group = mergeSaves(changes, previousHardState, snapshot?.index ?? this.#lastIndex);
    this.#hardState = group.hardState;
    if (group.entries.length === 0 && snapshot === null && !group.termOrVoteChanged) {
      this.#commitUnsaved ||= group.hardState.commit !== previousHardState.commit;
      return;
    }
    this.#lastIndex = group.lastIndex;
    const previousMark = this.#mark;
    if (snapshot !== null) {
      this.#mark = { index: snapshot.index, term: snapshot.term, keepFrom: snapshot.index + 1 };
    }
    await this.#append(group.entries, snapshot !== null);
    if (snapshot === null) return;
    this.#snapshotKeyId = keyId;
    this.#removeObsoleteFiles(this.#segments.length - 1, previousMark);
  }

  /**
   * Runs one compaction, never concurrently with another. If the disk has no space for the
   * snapshot, no data is lost, because the log still holds all of the entries.
   */
  async #compactNow(snapshot: Snapshot, keepFrom: number): Promise<void> {
    if (this.#fatalError !== null) throw this.#fatalError;
    // The leader may have sent a newer snapshot while this one was being created.
    const isSuperseded = (): boolean => this.#mark !== null && snapshot.index <= this.#mark.index;
    if (isSuperseded()) return;
    const keyId = await this.#writeCompactionSnapshot(snapshot);
    await this.#enqueueJob("compacting the raft log", async () => {
      if (isSuperseded()) {
        this.#removeObsoleteFiles(0, snapshot);
        return;
      }
      assert(snapshot.index <= this.#lastIndex, "a snapshot covers entries of this log");
      const previousMark = this.#mark;
      let firstKeptIndex = Math.max(keepFrom, previousMark?.keepFrom ?? 1);
      // Drop the entries that use the old key once the snapshot covers them, which completes the
      // key rotation. Slow followers can still get them from memory.
      const lastOldKeyIndex = this.#lastSegmentIndexWithOldKey();
      if (lastOldKeyIndex !== null && lastOldKeyIndex <= snapshot.index)
        firstKeptIndex = Math.max(firstKeptIndex, lastOldKeyIndex + 1);
      this.#mark = { index: snapshot.index, term: snapshot.term, keepFrom: firstKeptIndex };
      await this.#append([], false);
      this.#snapshotKeyId = keyId;
      this.#removeObsoleteFiles(this.#countObsoleteSegments(), previousMark);
    });
    await this.#removal;
    if (this.#fatalError !== null) throw this.#fatalError;
  }

  #fail(description: string, error: unknown): ShoalError {
    if (this.#fatalError !== null) return this.#fatalError;
    const isDiskFull = isDiskFullError(error);
    const code: ErrorCode = isDiskFull ? "unavailable" : "internal";
    const advice = isDiskFull ? "free space on that device" : "check the device";
    const message = `${description} in ${this.#disk.path}: ${errorMessage(error)}; ${advice}`;
    this.#log.error({ directory: this.#disk.path, error: errorMessage(error) }, "raft log failed");
    this.#fatalError = failure(code, message, error);
    return this.#fatalError;
  }

  #assertOpen(): void {
    assert(!this.#closed, "a closed raft log is not used");
  }

  #currentKeyId(): string | null {
    return this.#options.cipher?.current.id ?? null;
  }

  /**
   * Returns the last entry index of the segments that do not use the current key, or null if there
   * are none.
   */
  #lastSegmentIndexWithOldKey(): number | null {
    const current = this.#currentKeyId();
    const firstCurrentIndex =
      this.#segments.findLastIndex((segment) => segment.keyId !== current) + 1;
    return firstCurrentIndex === 0
      ? null
      : (this.#segments[firstCurrentIndex]?.lastIndexBefore ?? this.#lastIndex);
  }

  /**
   * Appends one record with one write and one sync. It runs synchronously up to the sync, unless it
   * starts a new segment.
   */
  async #append(entries: LogRecord["entries"], install: boolean): Promise<void> {
    const record = this.#buildRecord(this.#hardState, entries, install);
    let header: Uint8Array | null = null;
    if (!this.#fitsInActiveSegment(record)) {
      const first = entries[0];
      const lastIndexBefore = first === undefined || install ? this.#lastIndex : first.index - 1;
      const recordSize = recordBytes(record, this.#options.cipher?.current ?? null);
      header = await this.#startNextSegment(SEGMENT_HEADER_BYTES + recordSize, lastIndexBefore);
    }
    const bytes = this.#write(record, header);
    // With at most one entry and an empty queue, there is nothing else to do meanwhile, so the sync
    // may block briefly.
    const mayBlock = entries.length <= 1 && this.#queue.length === 0;
    await this.#file.sync(mayBlock);
    this.#advance(bytes);
  }

  #buildRecord(hardState: HardState, entries: LogRecord["entries"], install: boolean): LogRecord {
    return { number: this.#nextRecord, hardState, mark: this.#mark, install, entries };
  }

  /** Returns true if `record` can be written to the active segment. */
  #fitsInActiveSegment(record: LogRecord): boolean {
    const { bytes: size, keyId } = activeSegment(this.#segments);
    if (keyId !== this.#currentKeyId()) return false;
    return this.#writeOffset + recordBytes(record, this.#activeSegmentKey()) <= size;
  }

  /**
   * Writes `record` without syncing, preceded by the segment's header if it is the first record.
   * Returns the record's size.
   */
  #write(record: LogRecord, header: Uint8Array | null): number {
    const key = this.#activeSegmentKey();
    const bytes = recordBytes(record, key);
    const headerBytes = header === null ? 0 : header.length;
    const totalBytes = headerBytes + bytes;
    const buffer =
      totalBytes <= this.#buffer.length
        ? this.#buffer.subarray(0, totalBytes)
        : new Uint8Array(totalBytes);
    if (header !== null) buffer.set(header);
    encodeRecord(record, buffer.subarray(headerBytes), key);
    this.#file.write(buffer, this.#writeOffset - headerBytes);
    return bytes;
  }

  /** Advances the write position after a record of `bytes` bytes has become durable. */
  #advance(bytes: number): void {
    this.#writeOffset += bytes;
    this.#nextRecord += 1;
    this.#commitUnsaved = false;
  }

  #activeSegmentKey(): LogKey | null {
    const key = findKey(this.#options.cipher, activeSegment(this.#segments).keyId);
    assert(key !== undefined, "the key of the active segment is available");
    return key;
  }

  /**
   * Starts a new segment of at least `bytes` bytes. Returns its header, which the caller must
   * write.
   */
  async #startNextSegment(bytes: number, lastIndexBefore: number): Promise<Uint8Array> {
    const spare = this.#spare ?? this.#createSpareSegment();
    this.#spare = null;
    let size = await spare;
    if (size < bytes) {
      size = Math.max(bytes, this.#options.segmentBytes);
      await this.#disk.create(SPARE_NAME, new Uint8Array(0), size);
    }
    const number = activeSegment(this.#segments).number + 1;
    const name = segmentName(number);
    await this.#disk.rename(SPARE_NAME, name);
    await this.#disk.syncDirectory();
    const file = await this.#disk.open(name);
    await this.#file.close();
    this.#file = file;
    const keyId = this.#currentKeyId();
    const header = { number, firstRecord: this.#nextRecord, lastIndexBefore, keyId };
    this.#segments.push({ ...header, name, bytes: size });
    this.#writeOffset = SEGMENT_HEADER_BYTES;
    this.#spareBytes = 0;
    this.#spare = this.#createSpareSegment();
    return encodeSegmentHeader(header);
  }

  /**
   * Preallocates the next segment. Never rejects. After a failure, `hasSpaceFor` returns false and
   * the next rotation tries again.
   */
  async #createSpareSegment(): Promise<number> {
    const size = this.#options.segmentBytes;
    try {
      await this.#disk.create(SPARE_NAME, new Uint8Array(0), size);
      this.#spareBytes = size;
      this.#hasSpareFailed = false;
      return size;
    } catch (error) {
      if (!this.#hasSpareFailed) {
        this.#log.warn(
          { directory: this.#disk.path, bytes: size, error: errorMessage(error) },
          "raft log: could not allocate the next segment; retrying when there is space",
        );
      }
      this.#hasSpareFailed = true;
      // On a read-only disk, an existing file cannot be removed and remains the reserve.
      if ((error as NodeJS.ErrnoException).code === "EROFS") return 0;
      // A partial file would only keep the device full.
      await this.#removeOrWarn(SPARE_NAME);
      return 0;
    }
  }

  /**
   * Writes a snapshot under a temporary name and renames it, so that a snapshot file is never
   * incomplete. Returns the ID of the key that encrypts it.
   */
  async #writeSnapshot(snapshot: Snapshot): Promise<string | null> {
    const name = snapshotName(snapshot);
    const key = this.#options.cipher?.current ?? null;
    const bytes = await this.#runInSlices(encodeSnapshotInSlices(snapshot, key));
    await this.#disk.create(`${name}.tmp`, bytes, bytes.length);
    await this.#disk.rename(`${name}.tmp`, name);
    await this.#disk.syncDirectory();
    return key?.id ?? null;
  }

  async #runInSlices(work: Generator<undefined, Uint8Array>): Promise<Uint8Array> {
    for (;;) {
      const step = work.next();
      if (step.done === true) return step.value;
      await this.#options.nextTurn();
    }
  }

  async #writeCompactionSnapshot(snapshot: Snapshot): Promise<string | null> {
    try {
      return await this.#writeSnapshot(snapshot);
    } catch (error) {
      if (!isDiskFullError(error)) throw this.#fail("writing a snapshot of the raft log", error);
      await this.#removeOrWarn(`${snapshotName(snapshot)}.tmp`);
      throw failure(
        "unavailable",
        `compacting the raft log in ${this.#disk.path}: no room for a snapshot of ${snapshot.data.length} bytes; the log is kept as it was. Free space on that device.`,
        error,
      );
    }
  }

  /** Removes a file that nothing depends on. A failure is only logged. */
  async #removeOrWarn(name: string): Promise<void> {
    try {
      await this.#disk.remove(name);
    } catch (error) {
      this.#log.warn(
        { file: `${this.#disk.path}/${name}`, error: errorMessage(error) },
        "raft log: failed to remove an unneeded file",
      );
    }
  }

  /** Returns how many leading segments contain only entries before the first one to keep. */
  #countObsoleteSegments(): number {
    const keepFrom = this.#mark?.keepFrom ?? 1;
    const next = this.#segments.findIndex((segment) => segment.lastIndexBefore >= keepFrom);
    const unneeded = (next < 0 ? this.#segments.length : next) - 1;
    // If the last segment has no record yet, keep the one before it, which holds the term, vote and
    // snapshot mark.
    const emptySegments = this.#nextRecord === activeSegment(this.#segments).firstRecord ? 1 : 0;
    return Math.max(0, Math.min(unneeded, this.#segments.length - 1 - emptySegments));
  }

  /**
   * Queues the removal of the first `count` segments and the retirement of `snapshot`. The old key
   * is then retired if nothing uses it any more.
   */
  #removeObsoleteFiles(count: number, snapshot: Pick<SnapshotMark, "index" | "term"> | null): void {
    const keepCount = this.#options.oldSnapshotsMax();
    const names = this.#segments.splice(0, count).map((segment) => segment.name);
    this.#pendingRemovals += 1;
    this.#removal = this.#removal
      .then(async () => {
        if (this.#fatalError !== null) return;
        for (const name of names) await this.#disk.remove(name);
        if (snapshot !== null) await retireSnapshot(this.#disk, snapshotName(snapshot), keepCount);
        if (names.length > 0 || snapshot !== null) await this.#disk.syncDirectory();
      })
      .catch((error: unknown) => {
        this.#fail("removing superseded files of the raft log", error);
      })
      .then(async () => {
        this.#pendingRemovals -= 1;
        if (this.#pendingRemovals === 0) await this.#retireKey();
      });
  }

  /**
   * Retires the old key, but only after the removal of its files is durable. Otherwise a power
   * failure could restore a file that cannot be decrypted.
   */
  async #retireKey(): Promise<void> {
    const { cipher } = this.#options;
    if (this.#fatalError !== null || cipher === null || cipher.previous === null) return;
    if (this.#changingKeys || this.lastIndexWithOldKey() !== null) return;
    this.#changingKeys = true;
    try {
      // Old snapshots may be encrypted with this key, and would be unreadable without it.
      await pruneOldSnapshots(this.#disk, 0);
      await this.#disk.syncDirectory();
      await cipher.deletePreviousKey();
    } catch (error) {
      this.#log.warn(
        { file: cipher.keyFilePath, error: errorMessage(error) },
        "raft log: could not remove the old data key; retrying after the next snapshot",
      );
    } finally {
      this.#changingKeys = false;
    }
  }
}

function activeSegment(segments: readonly Segment[]): Segment {
  return present(segments.at(-1), "the active segment");
}

function isDiskFullError(error: unknown): boolean {
  const code = (error as NodeJS.ErrnoException | null)?.code;
  return code === "ENOSPC" || code === "EDQUOT";
}
