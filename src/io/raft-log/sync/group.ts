/** Group commit: merges the saves that were queued for one sync. The functions are pure. */
import { assert } from "../../../lib/assert.ts";
import type { SaveChange } from "../../../raft/save-change.ts";
import type { Entry, HardState } from "../../../raft/types.ts";

/**
 * The combined effect of several saves. None of them has been acknowledged yet, so only the result
 * must be durable.
 */
export interface MergedSaves {
  readonly hardState: HardState;
  /** The entries, without those that a later save in the group replaced. */
  readonly entries: readonly Entry[];
  /** The index of the log's last entry after the saves. */
  readonly lastIndex: number;
  /** True if the term or vote changed. Such a change must be durable before peers learn of it. */
  readonly termOrVoteChanged: boolean;
}

/**
 * Merges `changes`, ignoring snapshots, on top of a log that has `hardState` and ends at
 * `lastIndex`. Asserts that they continue that log.
 */
export function mergeSaves(
  changes: readonly SaveChange[],
  hardState: HardState,
  lastIndex: number,
): MergedSaves {
  let current = hardState;
  let last = lastIndex;
  let termOrVoteChanged = false;
  let entries: readonly Entry[] = [];
  for (const change of changes) {
    const next = change.hardState ?? current;
    assert(next.term >= current.term, "a saved term never decreases");
    termOrVoteChanged ||= next.term !== current.term || next.vote !== current.vote;
    current = next;
    const first = change.entries[0];
    if (first === undefined) continue;
    assert(first.index <= last + 1, "saved entries are contiguous with the log");
    entries = mergeEntries(entries, change.entries, first.index);
    last = first.index + change.entries.length - 1;
  }
  return { hardState: current, entries, lastIndex: last, termOrVoteChanged };
}

/** Estimates the size of a save in a record, for limiting the size of a group. */
export function estimateSaveBytes(change: SaveChange): number {
  let bytes = 64;
  for (const { data } of change.entries) bytes += data.length + 16;
  return bytes;
}

function mergeEntries(
  existing: readonly Entry[],
  entries: readonly Entry[],
  firstIndex: number,
): readonly Entry[] {
  const start = existing[0]?.index;
  if (start === undefined || firstIndex <= start) return entries;
  const kept =
    firstIndex - start === existing.length ? existing : existing.slice(0, firstIndex - start);
  return [...kept, ...entries];
}
