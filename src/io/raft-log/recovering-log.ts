/**
 * A Raft log that survives a failing disk. After a failed write, it closes the log, opens it again
 * as a restart would, and repeats the saves that were not acknowledged. To Raft, the disk is only
 * slow: no save resolves before it is durable.
 */
import { assert } from "../../lib/assert.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { mergeChanges, type SaveChange } from "../../raft/save-change.ts";
import type { HardState, SavedState, Snapshot } from "../../raft/types.ts";
import type { LogDisk } from "./log-disk.ts";
import type { RaftLog } from "./segmented-log.ts";

/** The delay before the log is opened again. It doubles after each failure, up to the maximum. */
const reopenMsMin = 500;
const reopenMsMax = 4_000;
/** The name of the file with which the disk is tested. */
const probeName = "probe";
const diskFullCodes = ["ENOSPC", "EDQUOT"];
const diskErrorCodes = [...diskFullCodes, "EROFS", "EIO"];

export interface RecoveringLog extends RaftLog {
  /** Returns the error because of which saves are waiting, or null if the log is being written. */
  writeError(): string | null;
  /** Rejects the saves that wait for the disk, now and in the future. Call it before `close`. */
  stopRetrying(): void;
}
export interface RecoveringLogOptions {
  readonly disk: LogDisk;
  /** Opens the log for writing. */
  readonly open: () => Promise<RaftLog>;
  /** Reads the log without changing it. Returns null if there is none. */
  readonly read: () => Promise<SavedState | null>;
  readonly unlock: () => Promise<void>;
  /** The free space that a log needs after it has run out of space. */
  readonly segmentBytes: number;
  readonly clock: Clock;
  readonly log: Log;
}
interface PendingSave {
  readonly change: SaveChange;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}
interface Position {
  readonly index: number;
  readonly term: number;
}

/**
 * Opens the log, or only reads it if its disk cannot be written. In that case the state may exist
 * only in the page cache, so nothing may be acknowledged to a peer while `writeError` is set.
 */
export async function openRecoveringLog(options: RecoveringLogOptions): Promise<RecoveringLog> {
  try {
    const opened = await options.open();
    return new ReopeningLog(options, await opened.load(), opened, null);
  } catch (error) {
    const cause = findDiskError(error);
    const saved = cause === null ? null : await options.read();
    if (saved === null) throw error;
    return new ReopeningLog(options, saved, null, cause);
  }
}

class ReopeningLog implements RecoveringLog {
  readonly #options: RecoveringLogOptions;
  #initialState: SavedState | null;
  /** Null while the log is closed after a failure. */
  #current: RaftLog | null;
  #diskError: NodeJS.ErrnoException | null;
  /** Set when the log gives up. All saves are then rejected with it. */
  #fatalError: unknown = null;
  /** The saves that are not durable yet, oldest first. */
  readonly #pending = new Set<PendingSave>();
  /** The writes and compactions that must end before the log is closed. */
  readonly #operations = new Set<Promise<unknown>>();
  /** The last entry and the hard state that Raft believes to be durable. */
  #last: Position;
  #hardState: HardState;
  #reopenMs = reopenMsMin;
  #cancelReopen: () => void = () => {};
  #recovery: Promise<void> = Promise.resolve();
  #retries = true;
  #isClosed = false;

  constructor(
    options: RecoveringLogOptions,
    saved: SavedState,
    opened: RaftLog | null,
    diskError: NodeJS.ErrnoException | null,
  ) {
    this.#options = options;
    this.#initialState = saved;
    this.#current = opened;
    this.#diskError = diskError;
    this.#last = lastPosition(saved) ?? { index: 0, term: 0 };
    this.#hardState = saved.hardState;
    if (opened === null) this.#scheduleReopen();
  }

  async load(): Promise<SavedState> {
    const state = this.#initialState;
    assert(state !== null, "the recovered state is loaded only once");
    this.#initialState = null;
    return state;
  }

  writeError(): string | null {
    return this.#diskError?.message ?? null;
  }

  reservedBytes(): number {
    return this.#current?.reservedBytes() ?? 0;
  }

  lastIndexWithOldKey(): number | null {
    return this.#current?.lastIndexWithOldKey() ?? null;
  }

  /** Rejects only if the log has given up, which the caller may otherwise never learn. */
  async hasSpaceFor(bytes: number): Promise<boolean> {
    if (this.#fatalError !== null) throw this.#fatalError;
    return (await this.#current?.hasSpaceFor(bytes).catch(() => false)) ?? false;
  }

  async rotateKey(): Promise<void> {
    await this.#track(this.#requireWritable("changing the data key").rotateKey());
  }

  save(change: SaveChange): Promise<void> {
    if (this.#fatalError !== null) return Promise.reject(this.#fatalError);
    return new Promise((resolve, reject) => {
      const save = { change, resolve, reject };
      this.#pending.add(save);
      if (this.#current !== null) void this.#write(this.#current, change, [save]);
    });
  }

  saveNow(change: SaveChange): boolean {
    const current = this.#current;
    if (current === null || this.#diskError !== null) return false;
    try {
      if (current.saveNow?.(change) !== true) return false;
    } catch (error) {
      // The caller passes the change to `save`, where it waits for the recovery.
      this.#handleFailure(current, error);
      return false;
    }
    this.#noteDurable(change);
    return true;
  }

  async compact(snapshot: Snapshot, keepFrom: number): Promise<void> {
    const current = this.#requireWritable("taking a snapshot");
    try {
      await this.#track(current.compact(snapshot, keepFrom));
    } catch (error) {
      const cause = findDiskError(error);
      if (cause === null) throw error;
      // A snapshot that does not fit leaves the log usable.
      if (!diskFullCodes.includes(cause.code ?? "")) this.#handleFailure(current, error);
      throw failure("unavailable", errorMessage(error), error);
    }
  }

  stopRetrying(): void {
    this.#retries = false;
    this.#cancelReopen();
    if (this.#diskError !== null) this.#giveUp(this.#diskError);
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.stopRetrying();
    try {
      await this.#recovery;
      await this.#current?.close();
    } finally {
      await this.#options.unlock();
    }
  }

  #requireWritable(operation: string): RaftLog {
    if (this.#current !== null && this.#diskError === null) return this.#current;
    const reason = this.writeError() ?? errorMessage(this.#fatalError);
    throw failure("unavailable", `${operation} in ${this.#options.disk.path}: ${reason}`);
  }

  async #track<T>(operation: Promise<T>): Promise<T> {
    this.#operations.add(operation);
    try {
      return await operation;
    } finally {
      this.#operations.delete(operation);
    }
  }

  /** Writes `change`, which has the effect of `saves`. Returns true if it is durable. */
  async #write(log: RaftLog, change: SaveChange, saves: readonly PendingSave[]): Promise<boolean> {
    try {
      await this.#track(log.save(change));
    } catch (error) {
      this.#handleFailure(log, error);
      return false;
    }
    this.#noteDurable(change);
    for (const save of saves) {
      this.#pending.delete(save);
      save.resolve();
    }
    return true;
  }

  #noteDurable(change: SaveChange): void {
    this.#last = lastPosition(change) ?? this.#last;
    this.#hardState = change.hardState ?? this.#hardState;
  }

  #handleFailure(log: RaftLog, error: unknown): void {
    if (log !== this.#current) return;
    this.#current = null;
    const cause = findDiskError(error);
    this.#diskError = cause ?? this.#diskError;
    if (cause === null || !this.#retries) this.#giveUp(error);
    this.#recovery = Promise.allSettled([this.#recovery, ...this.#operations])
      .then(() => log.close())
      // Closing writes too, and its outcome does not matter to the next recovery.
      .catch(() => {})
      .then(() => this.#scheduleReopen());
  }

  #giveUp(error: unknown): void {
    this.#fatalError ??= error;
    for (const { reject } of this.#pending) reject(this.#fatalError);
    this.#pending.clear();
  }

  #scheduleReopen(): void {
    if (this.#fatalError !== null) return;
    const { clock } = this.#options;
    this.#cancelReopen = clock.wakeAt(after(clock.now(), this.#reopenMs), () => {
      this.#recovery = this.#reopen().catch((error: unknown) => {
        if (findDiskError(error) === null) this.#giveUp(error);
        else this.#scheduleReopen();
      });
    });
    this.#reopenMs = Math.min(2 * this.#reopenMs, reopenMsMax);
  }

  async #reopen(): Promise<void> {
    await this.#probeDisk();
    const reopened = await this.#options.open();
    const saves: PendingSave[] = [];
    let change: SaveChange;
    try {
      const saved = await reopened.load();
      if (this.#fatalError !== null) throw this.#fatalError;
      saves.push(...this.#pending);
      change = this.#changeToRepeat(saved, saves);
    } catch (error) {
      await reopened.close();
      throw error;
    }
    this.#current = reopened;
    if (!(await this.#write(reopened, change, saves)) || this.#current !== reopened) return;
    this.#diskError = null;
    this.#reopenMs = reopenMsMin;
    this.#options.log.info(
      { directory: this.#options.disk.path },
      "the raft log is writable again",
    );
  }

  /** Throws while the disk has not recovered. This is much cheaper than reading the whole log. */
  async #probeDisk(): Promise<void> {
    const { disk, segmentBytes } = this.#options;
    if (diskFullCodes.includes(this.#diskError?.code ?? "")) {
      if ((await disk.freeBytes()) < segmentBytes) throw this.#diskError;
      return;
    }
    try {
      await disk.create(probeName, new Uint8Array(1), 1);
    } catch (error) {
      // The log can continue in its preallocated segments.
      if (!diskFullCodes.includes(findDiskError(error)?.code ?? "")) throw error;
    } finally {
      await disk.remove(probeName);
    }
  }

  /** Returns one change that completes `saves`, any prefix of which `saved` may already contain. */
  #changeToRepeat(saved: SavedState, saves: readonly PendingSave[]): SaveChange {
    const durable: SaveChange = { hardState: this.#hardState, entries: [], snapshot: null };
    const change = saves.map((save) => save.change).reduce(mergeChanges, durable);
    if (change.snapshot !== null) {
      const isInstalled = (saved.snapshot?.index ?? 0) >= change.snapshot.index;
      return isInstalled ? { ...change, snapshot: null } : change;
    }
    const index = Math.min(this.#last.index, (change.entries[0]?.index ?? Infinity) - 1);
    const entry = saved.entries[index - (saved.entries[0]?.index ?? 0)];
    const isIntact =
      index <= (saved.snapshot?.index ?? 0) ||
      (entry !== undefined && (index < this.#last.index || entry.term === this.#last.term));
    if (isIntact) return change;
    throw failure(
      "internal",
      `opening the raft log in ${this.#options.disk.path} again after a disk failure: entry ${index} is no longer on the disk; check the device and start the manager again`,
    );
  }
}

function lastPosition({ entries, snapshot }: SaveChange): Position | null {
  const last = entries.at(-1) ?? snapshot;
  return last === null ? null : { index: last.index, term: last.term };
}

/** Returns the system error of a disk that may recover, if it is the cause of `error`. */
function findDiskError(error: unknown): NodeJS.ErrnoException | null {
  if (!(error instanceof Error)) return null;
  const { code = "" } = error as NodeJS.ErrnoException;
  return diskErrorCodes.includes(code) ? error : findDiskError(error.cause);
}
