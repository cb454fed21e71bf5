/** The fields of every replicated row. */
import type { InstantMs } from "../lib/clock.ts";

export interface Meta {
  /** The Raft index of the last write. An update must specify this version. */
  readonly version: number;
  /** Raft index of the first write. Absent if an earlier release last wrote the row. */
  readonly createdVersion?: number;
  readonly createdAt: InstantMs;
  readonly updatedAt: InstantMs;
}
export interface Stored {
  /** 25 base-36 characters. */
  readonly id: string;
  readonly meta: Meta;
}
export type Labels = Readonly<Record<string, string>>;

/**
 * Compares rows by creation order, oldest first. Rows created by the same log entry are equal. It
 * uses the Raft index, because clocks jump and differ between leaders. It falls back to the
 * timestamp if a row has no index. Such a row is not necessarily older, because an earlier release
 * can write it at any time.
 */
export function compareCreation({ meta: a }: Stored, { meta: b }: Stored): number {
  if (a.createdVersion === undefined || b.createdVersion === undefined) {
    return a.createdAt - b.createdAt;
  }
  return a.createdVersion - b.createdVersion;
}
