/**
 * A model of what a log must still contain after a crash. It is built from the completed saves and
 * compared with what the log loads.
 */
import type { HardState, PeerId, Ready, SavedState, Snapshot } from "../../src/raft/types.ts";

export type SaveChange = Pick<Ready, "hardState" | "entries" | "snapshot">;

export class DurabilityModel {
  term = 0;
  vote: PeerId | null = null;
  /** The last index that a snapshot covers. */
  snapshotIndex = 0;
  /** `terms` holds the terms of the entries at base+1, base+2, and so on. */
  base = 0;
  terms: number[] = [];
  /** The saves that have started but not completed. */
  pending: SaveChange[] = [];
  pendingSnapshots: number[] = [];

  get lastIndex(): number {
    return this.base + this.terms.length;
  }

  /** Returns true if the entry is durable, either in the log or in a snapshot. */
  hasDurableEntry(index: number, term: number): boolean {
    return index <= this.snapshotIndex || this.terms[index - this.base - 1] === term;
  }

  /**
   * Returns true if `term` and `vote` would survive a power failure. A null `vote` matches any
   * vote.
   */
  isHardStateDurable(term: number, vote: PeerId | null): boolean {
    return this.term > term || (this.term === term && (vote === null || this.vote === vote));
  }

  saveStarted(change: SaveChange): void {
    this.pending.push(change);
  }

  /** Records a completed save. Returns false if saves complete out of order. */
  saveCompleted(change: SaveChange): boolean {
    if (this.pending.shift() !== change) return false;
    this.#add(change);
    return true;
  }

  compacted(snapshot: Snapshot, keepFrom: number): void {
    this.pendingSnapshots = this.pendingSnapshots.filter((index) => index !== snapshot.index);
    if (snapshot.index <= this.snapshotIndex) return;
    this.snapshotIndex = snapshot.index;
    const removedCount = Math.min(keepFrom - 1, this.lastIndex) - this.base;
    if (removedCount > 0) {
      this.terms.splice(0, removedCount);
      this.base += removedCount;
    }
  }

  /**
   * Checks that the loaded state contains all completed saves, and at most a prefix of the pending
   * ones. Returns a description of the mismatch, or null. The model then adopts the loaded state.
   */
  checkLoaded(saved: SavedState): string | null {
    const pending = this.pending;
    this.pending = [];
    const before = this.#describe();
    let mismatch = this.#findMismatch(saved);
    for (let at = 0; mismatch !== null && at < pending.length; at += 1) {
      const change = pending[at];
      if (change !== undefined) this.#add(change);
      mismatch = this.#findMismatch(saved);
    }
    this.#adopt(saved);
    if (mismatch === null) return null;
    return `${mismatch}; durable: ${before}, ${pending.length} saves pending; loaded: ${this.#describe()}`;
  }

  #findMismatch({ hardState, snapshot, entries }: SavedState): string | null {
    const snapshotIndex = snapshot?.index ?? 0;
    const last = entries.at(-1)?.index ?? snapshotIndex;
    if (hardState.term !== this.term || hardState.vote !== this.vote)
      return `term ${hardState.term} and vote ${hardState.vote} were loaded, but ${this.term} and ${this.vote} were saved`;
    if (Math.max(last, snapshotIndex) !== Math.max(this.lastIndex, this.snapshotIndex))
      return `the log was loaded through ${last}, but saved through ${this.lastIndex}`;
    if (snapshotIndex < this.snapshotIndex)
      return `snapshot ${snapshotIndex} was loaded, but ${this.snapshotIndex} was saved`;
    if (snapshotIndex > this.snapshotIndex && !this.pendingSnapshots.includes(snapshotIndex))
      return `snapshot ${snapshotIndex} was loaded, but never saved`;
    for (const { index, term } of entries) {
      const savedTerm = this.terms[index - this.base - 1];
      if (savedTerm !== undefined && savedTerm !== term)
        return `entry ${index} of term ${term} was loaded, but term ${savedTerm} was saved`;
    }
    return null;
  }

  #add({ hardState, entries, snapshot }: SaveChange): void {
    if (hardState !== null) this.#setHardState(hardState);
    if (snapshot !== null) {
      this.snapshotIndex = snapshot.index;
      this.base = snapshot.index;
      this.terms = [];
    }
    const first = entries[0];
    if (first === undefined) return;
    this.terms.length = Math.max(0, first.index - 1 - this.base);
    for (const { term } of entries) this.terms.push(term);
  }

  #setHardState({ term, vote }: HardState): void {
    this.term = term;
    this.vote = vote;
  }

  #adopt({ hardState, snapshot, entries }: SavedState): void {
    this.#setHardState(hardState);
    this.snapshotIndex = snapshot?.index ?? 0;
    this.base = (entries[0]?.index ?? this.snapshotIndex + 1) - 1;
    this.terms = entries.map(({ term }) => term);
    this.pendingSnapshots = [];
  }

  #describe(): string {
    return `term ${this.term}, vote ${this.vote}, entries ${this.base + 1} to ${this.lastIndex}, snapshot ${this.snapshotIndex}`;
  }
}
