/** The fields of every replicated row. */
import type { InstantMs } from "../lib/clock.ts";

export interface Meta {
  /** Raft index of the last write; what an update must name. */
  readonly version: number;
  /** Raft index of the first write. Absent if an earlier release last wrote the row. */
  readonly createdVersion?: number;
  readonly createdAt: InstantMs;
  readonly updatedAt: InstantMs;
}
export interface Stored {
  /** 25 characters of base 36. */
  readonly id: string;
  readonly meta: Meta;
}
export type Labels = Readonly<Record<string, string>>;

/**
 * Compares rows by creation, oldest first. Rows of one log entry are equal. The Raft index
 * decides, because clocks jump and differ between leaders. The time decides only if a row has no
 * index: such a row is not always the older one, since an earlier release can write it at any time.
 */
export function compareCreation({ meta: a }: Stored, { meta: b }: Stored): number {
  if (a.createdVersion === undefined || b.createdVersion === undefined) {
    return a.createdAt - b.createdAt;
  }
  return a.createdVersion - b.createdVersion;
}
