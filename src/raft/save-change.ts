/** The part of a Ready that must be saved, and how consecutive ones are combined. */
import type { Ready } from "./types.ts";

export type SaveChange = Pick<Ready, "hardState" | "entries" | "snapshot">;

/** Merges two saves into one that has the same effect as `first` followed by `second`. */
export function mergeChanges(first: SaveChange, second: SaveChange): SaveChange {
  const hardState = second.hardState ?? first.hardState;
  // A snapshot from the leader replaces the whole log.
  if (second.snapshot !== null) return { ...second, hardState };
  const from = second.entries[0]?.index;
  if (from === undefined) return { ...first, hardState };
  const base = first.entries[0]?.index ?? from;
  return {
    hardState,
    snapshot: first.snapshot,
    entries: [...first.entries.slice(0, Math.max(0, from - base)), ...second.entries],
  };
}
