/**
 * Decides when a manager takes a snapshot. Snapshots are periodic, and no two managers take one at
 * the same entry.
 */
import { assert } from "../lib/assert.ts";
import type { PeerId } from "../raft/types.ts";
import { keptLogBytesMax, snapshotLogBytesMin } from "./limits.ts";

/**
 * Returns whether a snapshot is due at `appliedIndex`. Snapshots are at most `interval` entries
 * apart. A snapshot occupies the event loop and the disk for a few milliseconds. Each voter has its
 * own offset within the interval, so that the others can keep committing writes in the meantime.
 */
export function isSnapshotDue(
  appliedIndex: number,
  lastSnapshotIndex: number,
  interval: number,
  self: PeerId,
  voters: readonly PeerId[],
): boolean {
  assert(interval >= 1, "the snapshot interval is at least 1");
  assert(appliedIndex >= lastSnapshotIndex, "the last snapshot is not ahead of the applied index");
  const offset = Math.floor((getRank(self, voters) * interval) / (voters.length + 1));
  const period = (index: number): number => Math.floor((index + offset) / interval);
  return period(appliedIndex) > period(lastSnapshotIndex);
}

/**
 * The size of the entries since the last snapshot, which a manager holds in memory. An entry can
 * have a thousand rows, so the number of entries does not limit it.
 */
export class LogSize {
  #sizes: number[] = [];
  #bytes = 0;

  add(entryBytes: number): void {
    this.#sizes.push(entryBytes);
    this.#bytes += entryBytes;
  }

  reset(): void {
    this.#sizes = [];
    this.#bytes = 0;
  }

  /**
   * Returns whether the entries have outgrown the last snapshot. The work for snapshots then stays
   * proportional to the writes. Each voter has a slightly different threshold.
   */
  isLarge(snapshotBytes: number, self: PeerId, voters: readonly PeerId[]): boolean {
    const share = 1 + getRank(self, voters) / (4 * (voters.length + 1));
    return this.#bytes > share * Math.max(snapshotLogBytesMin, snapshotBytes);
  }

  /** Returns the number of the newest entries that fit into `keptLogBytesMax`. */
  countKeptEntries(): number {
    let bytes = 0;
    const last = this.#sizes.findLastIndex((size) => {
      bytes += size;
      return bytes > keptLogBytesMax;
    });
    return this.#sizes.length - 1 - last;
  }
}

/** This runs in every event loop iteration, so it counts instead of sorting. */
function getRank(self: PeerId, voters: readonly PeerId[]): number {
  let rank = 0;
  for (const voter of voters) if (voter < self) rank += 1;
  return rank;
}
