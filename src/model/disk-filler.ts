/** Decides whether a service has filled a node's disk, or has only run there while something else did. */
import { diskThresholds } from "./disk-level.ts";

/** What a task has written outside its named volumes. */
export interface TaskDiskUse {
  readonly taskId: string;
  readonly serviceId: string;
  readonly bytes: number;
}

/** A measurement of the space, or of the inodes as the same share of the space. */
export interface DiskSample {
  readonly sizeBytes: number;
  readonly availableBytes: number;
  readonly uses: readonly TaskDiskUse[];
}

/** Returns true if the disk has enough room that a later sample shows what has filled it. */
export function isBaseline({ sizeBytes, availableBytes }: Omit<DiskSample, "uses">): boolean {
  return availableBytes >= 2 * diskThresholds(sizeBytes).fullBelow;
}

/**
 * Returns the tasks that have filled the disk since `baseline`, the one that has grown most first.
 * Their service has taken at least half of the lost space, and without it the disk would not be low.
 */
export function findFillers(baseline: DiskSample, current: DiskSample): readonly TaskDiskUse[] {
  const { fullBelow, lowBelow } = diskThresholds(current.sizeBytes);
  if (current.availableBytes >= fullBelow) return [];
  const lostBytes = Math.max(fullBelow, baseline.availableBytes - current.availableBytes);
  const before = new Map(baseline.uses.map(({ taskId, bytes }) => [taskId, bytes]));
  const growth = ({ taskId, bytes }: TaskDiskUse) => Math.max(0, bytes - (before.get(taskId) ?? 0));
  const services = new Map<string, { bytes: number; grownBytes: number }>();
  for (const use of current.uses) {
    const { bytes = 0, grownBytes = 0 } = services.get(use.serviceId) ?? {};
    services.set(use.serviceId, { bytes: bytes + use.bytes, grownBytes: grownBytes + growth(use) });
  }
  const suspects = current.uses
    .filter(({ serviceId }) => {
      const { bytes = 0, grownBytes = 0 } = services.get(serviceId) ?? {};
      return 2 * grownBytes >= lostBytes && current.availableBytes + bytes >= lowBelow;
    })
    .sort((a, b) => growth(b) - growth(a));
  // A task that has written little may belong to a later version of the service.
  return suspects.filter((use) => 4 * growth(use) >= growth(suspects[0] ?? use));
}
