/** Looks up IDs in the ranges of a user namespace. */
import type { IdRange } from "./user-namespace.ts";

/** Returns the host's ID for an ID of the container, or null if it is not mapped. */
export function toHostId(ranges: readonly IdRange[], id: number): number | null {
  const range = ranges.find(
    ({ containerId, size }) => id >= containerId && id < containerId + size,
  );
  return range === undefined ? null : range.hostId + id - range.containerId;
}

/** Returns the highest ID of the container. */
export function findLastId(ranges: readonly IdRange[]): number {
  return Math.max(...ranges.map(({ containerId, size }) => containerId + size)) - 1;
}

/** Returns true if one of the ranges maps an ID of the container to this ID of the host. */
export function isHostId(ranges: readonly IdRange[], id: number): boolean {
  return ranges.some(({ hostId, size }) => id >= hostId && id < hostId + size);
}

export function isContainerId(ranges: readonly IdRange[], id: number): boolean {
  return toHostId(ranges, id) !== null;
}
