/**
 * Decides when a manager takes a snapshot. Snapshots are periodic, and no two managers take one at
 * the same entry.
 */
import { assert } from "../lib/assert.ts";
import type { PeerId } from "../raft/types.ts";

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
  // This runs in every event loop iteration, so count instead of sorting.
  let rank = 0;
  for (const voter of voters) if (voter < self) rank += 1;
  const offset = Math.floor((rank * interval) / (voters.length + 1));
  const period = (index: number): number => Math.floor((index + offset) / interval);
  return period(appliedIndex) > period(lastSnapshotIndex);
}
