/** Decides when a node's disk counts as low or full. Conditions and garbage collection both use it. */

const mebibyte = 1024 * 1024;
const gibibyte = 1024 * mebibyte;

/** No task starts with less free space, which is kept for the records and logs of running containers. */
export const taskStartBytesMin: number = 16 * mebibyte;

export interface DiskSpace {
  readonly sizeBytes: number;
  readonly availableBytes: number;
}
/** A `low` node collects garbage and warns. A `full` node also gets no new tasks. */
export type DiskLevel = "enough" | "low" | "full";

/** The free space, in bytes, at which the level of a disk changes. */
export interface DiskThresholds {
  readonly fullBelow: number;
  /** A full disk stays full until this much is free, so that its level does not oscillate. */
  readonly fullUntil: number;
  readonly lowBelow: number;
  /** A low disk stays low until this much is free. It is the goal of garbage collection. */
  readonly lowUntil: number;
}

export function diskThresholds(sizeBytes: number): DiskThresholds {
  const share = (percent: number, min: number, max: number): number =>
    Math.round(Math.min(max, Math.max(min, (sizeBytes * percent) / 100)));
  return {
    fullBelow: share(5, 10 * mebibyte, 2 * gibibyte),
    fullUntil: share(7, 14 * mebibyte, 3 * gibibyte),
    lowBelow: share(15, 16 * mebibyte, 20 * gibibyte),
    lowUntil: share(20, 20 * mebibyte, 25 * gibibyte),
  };
}

/** Returns the level of a disk whose level was `previous` at the last reading. */
export function diskLevel(space: DiskSpace, previous: DiskLevel): DiskLevel {
  const { fullBelow, fullUntil, lowBelow, lowUntil } = diskThresholds(space.sizeBytes);
  if (space.availableBytes < (previous === "full" ? fullUntil : fullBelow)) return "full";
  return space.availableBytes < (previous === "enough" ? lowBelow : lowUntil) ? "low" : "enough";
}
