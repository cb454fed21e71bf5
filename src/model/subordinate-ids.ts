/** The format of /etc/subuid and /etc/subgid. */

import type { IdRange } from "./user-namespace.ts";

export interface SubordinateIds {
  /** The name or the numeric ID of the user who owns the range. */
  readonly name: string;
  readonly start: number;
  readonly count: number;
}

/** The kernel reserves this value for "no ID", so every ID is lower. */
const invalidId = 2 ** 32 - 1;

/** Returns true if one of the ranges maps an ID of the container to this ID of the host. */
export function isHostId(ranges: readonly IdRange[], id: number): boolean {
  return ranges.some(({ hostId, size }) => id >= hostId && id < hostId + size);
}

export function isContainerId(ranges: readonly IdRange[], id: number): boolean {
  return ranges.some(({ containerId, size }) => id >= containerId && id < containerId + size);
}

/** Returns the ranges in the file's order. It skips comments and lines that are not a valid range. */
export function parseSubordinateIds(text: string): SubordinateIds[] {
  return text.split("\n").flatMap((line) => {
    const [, name, start, count] = /^([^#:][^:]*):(\d+):(\d+)$/.exec(line.trim()) ?? [];
    if (name === undefined) return [];
    const range = { name, start: Number(start), count: Number(count) };
    return range.count > 0 && range.start + range.count <= invalidId ? [range] : [];
  });
}
