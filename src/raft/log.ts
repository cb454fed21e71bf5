/** The log since the snapshot, in memory, with its durable, committed and applied indexes. */
import { assert } from "../lib/assert.ts";
import { ENTRY_OVERHEAD_BYTES } from "./limits.ts";
import type { Entry, SavedState, Snapshot } from "./types.ts";

/** Returns the size of an entry in bytes, as counted by the limits. */
export function entryBytes(entry: Pick<Entry, "data">): number {
  return entry.data.length + ENTRY_OVERHEAD_BYTES;
}

/**
 * Invariants: offset <= committed <= lastIndex, applied <= applying <= committed, durable <=
 * inProgress <= lastIndex, and indexes have no gaps. `inProgress` and `applying` cover entries that
 * the driver has received but not acknowledged yet.
 */
export class RaftLog {
  /** The entries with the indexes offset+1, offset+2, and so on. */
  #entries: Entry[] = [];
  /** The index and term of the last compacted entry. */
  #offset: number;
  #offsetTerm: number;
  /** The last index up to which storage is known to match this log. */
  #durable: number;
  /**
   * The last index that was passed to the driver for saving. Each entry is passed only once, unless
   * it is replaced.
   */
  #inProgress: number;
  #committed: number;
  #applied: number;
  /**
   * The last index that was passed to the driver for applying, and the size of the passed entries
   * that are not applied yet.
   */
  #applying: number;
  #applyingBytes = 0;
  /**
   * True if the size limit was reached. No more entries are returned until some have been applied.
   */
  #applyingPaused = false;
  /** The newest snapshot, for peers that are too far behind. */
  #snapshot: Snapshot | null;
  /** A snapshot from the leader that storage and the state machine do not have yet. */
  #pendingSnapshot: Snapshot | null = null;
  #snapshotInProgress = false;

  /**
   * Restores the log from storage. The saved entries may overlap the snapshot, because some are
   * kept for slow peers.
   */
  constructor(saved: SavedState) {
    const { snapshot, entries, hardState } = saved;
    const snapshotIndex = snapshot === null ? 0 : snapshot.index;
    const first = entries[0];
    this.#snapshot = snapshot;
    if (first === undefined || first.index === snapshotIndex + 1) {
      this.#offset = snapshotIndex;
      this.#offsetTerm = snapshot === null ? 0 : snapshot.term;
      this.#entries = [...entries];
    } else {
      assert(
        first.index <= snapshotIndex,
        "there is no gap between the saved snapshot and the saved entries",
      );
      // The term before the first entry is unknown, so the first entry is treated as compacted and
      // only its index and term are kept.
      this.#offset = first.index;
      this.#offsetTerm = first.term;
      this.#entries = entries.slice(1);
    }
    let expected = this.#offset + 1;
    for (const entry of this.#entries) {
      assert(entry.index === expected, "saved entries have no gaps");
      expected += 1;
    }
    this.#durable = this.lastIndex;
    this.#inProgress = this.lastIndex;
    this.#applied = snapshotIndex;
    this.#applying = snapshotIndex;
    this.#committed = Math.max(snapshotIndex, hardState.commit);
    assert(this.#committed <= this.lastIndex, "the saved log contains all committed entries");
    if (snapshot !== null) {
      assert(
        this.term(snapshotIndex) === snapshot.term,
        "saved entries agree with the saved snapshot",
      );
    }
  }

  get firstIndex(): number {
    return this.#offset + 1;
  }
  get lastIndex(): number {
    return this.#offset + this.#entries.length;
  }
  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#offsetTerm;
  }
  get committed(): number {
    return this.#committed;
  }
  get applied(): number {
    return this.#applied;
  }
  get durable(): number {
    return this.#durable;
  }
  /** The last index that was passed to the driver for saving. */
  get inProgress(): number {
    return this.#inProgress;
  }
  /** The last index that was passed to the driver for applying. */
  get applying(): number {
    return this.#applying;
  }
  get snapshot(): Snapshot | null {
    return this.#snapshot;
  }
  /** The snapshot from the leader that is not installed yet. No entries are applied until it is. */
  get pendingSnapshot(): Snapshot | null {
    return this.#pendingSnapshot;
  }

  /**
   * Returns the term of the entry at `index`, or null if the entry is compacted or does not exist
   * yet. Index 0 has term 0.
   */
  term(index: number): number | null {
    assert(Number.isSafeInteger(index) && index >= 0, "an index is a safe integer from 0");
    if (index === this.#offset) return this.#offsetTerm;
    return this.#entries[index - this.#offset - 1]?.term ?? null;
  }

  /** Returns whether the log has an entry with this index and term. */
  matches(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /**
   * Returns whether a log that ends with (index, term) is at least as up to date as this one (Raft
   * 5.4.1).
   */
  isUpToDate(index: number, term: number): boolean {
    return term > this.lastTerm || (term === this.lastTerm && index >= this.lastIndex);
  }

  /**
   * Returns the entries from `from` through `to` that fit in `bytesMax`, but at least one if the
   * range is not empty. The range must not include compacted entries.
   */
  slice(from: number, to: number, bytesMax: number): Entry[] {
    assert(from > this.#offset, "compacted entries cannot be read");
    assert(to <= this.lastIndex, "entries beyond the log cannot be read");
    const start = from - this.#offset - 1;
    let end = start;
    let bytes = 0;
    while (end < to - this.#offset) {
      const entry = this.#entries[end];
      if (entry === undefined) break;
      bytes += entryBytes(entry);
      if (end > start && bytes > bytesMax) break;
      end += 1;
    }
    return this.#entries.slice(start, end);
  }

  /**
   * Returns the last index at or below `index` whose term is at most `term`, and its term (0 if
   * unknown). This lets a leader and a follower skip many conflicting entries in one round trip.
   */
  conflictByTerm(index: number, term: number): { readonly index: number; readonly term: number } {
    let at = index;
    for (; at > 0; at -= 1) {
      const localTerm = this.term(at);
      if (localTerm === null) return { index: at, term: 0 };
      if (localTerm <= term) return { index: at, term: localTerm };
    }
    return { index: 0, term: 0 };
  }

  /**
   * Appends `entries`, replacing any existing entries from the first new index onward. Committed
   * entries are never replaced.
   */
  append(entries: readonly Entry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    assert(first.index > this.#committed, "a committed entry is never replaced");
    assert(first.index <= this.lastIndex + 1, "entries are appended without gaps");
    this.#entries.length = first.index - this.#offset - 1;
    this.#durable = Math.min(this.#durable, first.index - 1);
    this.#inProgress = Math.min(this.#inProgress, first.index - 1);
    for (const entry of entries) {
      assert(entry.index === this.lastIndex + 1, "entries are appended without gaps");
      assert(entry.term >= this.lastTerm, "terms never decrease along the log");
      this.#entries.push(entry);
    }
  }

  /**
   * Performs a follower's append (Raft 5.3). Returns the last index that now matches the leader, or
   * null if the log lacks (prevIndex, prevTerm). Matching entries are kept, so that a stale or
   * duplicate message never truncates the log.
   */
  appendAfter(
    prevIndex: number,
    prevTerm: number,
    entries: readonly Entry[],
    commit: number,
  ): number | null {
    if (!this.matches(prevIndex, prevTerm)) return null;
    const last = prevIndex + entries.length;
    const conflict = entries.findIndex((entry) => !this.matches(entry.index, entry.term));
    if (conflict >= 0) this.append(entries.slice(conflict));
    assert(last <= this.lastIndex, "after an append the log reaches its last entry");
    this.commitThrough(Math.min(commit, last));
    return last;
  }

  /** Advances the commit index to `index`. It never decreases. */
  commitThrough(index: number): void {
    if (index <= this.#committed) return;
    if (index > this.lastIndex) {
      assert(
        false,
        `a commit index lies within the log (${index} is beyond ${this.lastIndex}, so this manager lost entries it had acknowledged)`,
      );
    }
    this.#committed = index;
  }

  /**
   * Records that storage has all entries through (index, term). It is ignored if that entry has
   * been replaced since.
   */
  durableThrough(index: number, term: number): void {
    if (index > this.#durable && this.matches(index, term)) this.#durable = index;
    assert(this.#durable <= this.lastIndex, "durable entries are in the log");
  }

  /**
   * Records that all entries through `index` are applied. `bytesMax` is the same limit as in
   * takeCommitted().
   */
  appliedThrough(index: number, bytesMax: number): void {
    assert(index >= this.#applied, "the applied index never decreases");
    assert(index <= this.#committed, "only committed entries are applied");
    for (let at = this.#applied + 1; at <= Math.min(index, this.#applying); at += 1) {
      const entry = this.index(at);
      if (entry !== null) this.#applyingBytes -= entryBytes(entry);
    }
    assert(this.#applyingBytes >= 0, "no entry is applied twice");
    this.#applied = index;
    this.#applying = Math.max(this.#applying, index);
    this.#applyingPaused = this.#applyingBytes >= bytesMax;
  }

  /** Returns the entry at `index`, or null if it is compacted or does not exist yet. */
  index(index: number): Entry | null {
    return this.#entries[index - this.#offset - 1] ?? null;
  }

  /**
   * Returns whether any entry or snapshot is not durable yet, including those that are being saved.
   */
  hasUndurable(): boolean {
    return this.lastIndex > this.#durable || this.#pendingSnapshot !== null;
  }

  /** Returns whether any entry or snapshot has not been passed to storage yet. */
  hasNextUnstable(): boolean {
    return (
      this.lastIndex > this.#inProgress ||
      (this.#pendingSnapshot !== null && !this.#snapshotInProgress)
    );
  }

  /** Returns the entries to save next. Each entry is returned only once. */
  nextUnstable(): Entry[] {
    const entries = this.#entries.slice(Math.max(0, this.#inProgress - this.#offset));
    this.#inProgress = this.lastIndex;
    return entries;
  }

  /** Returns the pending snapshot to save and apply. It is returned only once. */
  nextUnstableSnapshot(): Snapshot | null {
    if (this.#snapshotInProgress) return null;
    this.#snapshotInProgress = this.#pendingSnapshot !== null;
    return this.#pendingSnapshot;
  }

  /**
   * Returns the committed entries to apply next, each only once. Returned but unapplied entries are
   * limited to `bytesMax`, but a batch has at least one entry. Returns nothing while a snapshot is
   * pending. With `durableOnly`, only durable entries are returned.
   */
  takeCommitted(bytesMax: number, durableOnly: boolean): Entry[] {
    if (!this.hasCommitted(durableOnly)) return [];
    const to = this.#lastApplicableIndex(durableOnly);
    const entries = this.slice(this.#applying + 1, to, bytesMax - this.#applyingBytes);
    for (const entry of entries) this.#applyingBytes += entryBytes(entry);
    this.#applying += entries.length;
    this.#applyingPaused = this.#applyingBytes >= bytesMax || this.#applying < to;
    return entries;
  }

  hasCommitted(durableOnly: boolean): boolean {
    if (this.#pendingSnapshot !== null || this.#applyingPaused) return false;
    return this.#applying < this.#lastApplicableIndex(durableOnly);
  }

  #lastApplicableIndex(durableOnly: boolean): number {
    return durableOnly ? Math.min(this.#committed, this.#durable) : this.#committed;
  }

  /** Whether a change of membership is committed and not yet applied. */
  hasUnappliedMembershipChange(): boolean {
    for (let index = this.#applied + 1; index <= this.#committed; index += 1) {
      if (this.#entries[index - this.#offset - 1]?.kind === "membership") return true;
    }
    return false;
  }

  /**
   * Replaces the whole log with a snapshot from the leader. The snapshot must be ahead of the
   * commit index.
   */
  install(snapshot: Snapshot): void {
    assert(snapshot.index > this.#committed, "a snapshot is ahead of the commit index");
    this.#entries = [];
    this.#offset = snapshot.index;
    this.#offsetTerm = snapshot.term;
    this.#durable = snapshot.index;
    this.#inProgress = snapshot.index;
    this.#committed = snapshot.index;
    this.#applying = snapshot.index;
    this.#applyingBytes = 0;
    this.#applyingPaused = false;
    this.#snapshot = snapshot;
    this.#pendingSnapshot = snapshot;
    this.#snapshotInProgress = false;
  }

  /** Records that the driver has saved and applied the pending snapshot at `index`. */
  installed(index: number): void {
    if (this.#pendingSnapshot === null || this.#pendingSnapshot.index !== index) return;
    this.#pendingSnapshot = null;
    this.#snapshotInProgress = false;
    this.#applied = index;
  }

  /**
   * Discards the entries before `keepFrom`, which `snapshot` must cover. Does nothing if the
   * snapshot is older than the current one.
   */
  compact(snapshot: Snapshot, keepFrom: number): void {
    assert(snapshot.index <= this.#applied, "a snapshot contains only applied entries");
    assert(keepFrom <= snapshot.index + 1, "every compacted entry is in the snapshot");
    if (this.#snapshot !== null && snapshot.index < this.#snapshot.index) return;
    const localTerm = this.term(snapshot.index);
    assert(localTerm === snapshot.term, "a snapshot carries the term of its last entry");
    this.#snapshot = snapshot;
    const lastCompacted = keepFrom - 1;
    if (lastCompacted <= this.#offset) return;
    const term = this.term(lastCompacted);
    assert(term !== null, "the entry before the kept ones is still here");
    this.#entries = this.#entries.slice(lastCompacted - this.#offset);
    this.#offset = lastCompacted;
    this.#offsetTerm = term;
    // A leader may compact entries that a quorum saved before its own disk did. They no longer need
    // to be saved locally.
    this.#durable = Math.max(this.#durable, lastCompacted);
    this.#inProgress = Math.max(this.#inProgress, lastCompacted);
  }
}
