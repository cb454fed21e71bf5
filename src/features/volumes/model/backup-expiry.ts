/** Decides which snapshots of a volume have expired under its retention policy. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { BackupRetention } from "./backup-retention.ts";
import type { BackupSnapshot } from "./backup-snapshot.ts";

const hourMs = 3_600_000;

const dayMs = 24 * hourMs;

/** The number of days from a Monday to the Unix epoch. */
const epochWeekday = 3;

/** Each function returns the same value for the snapshots of one period in UTC. */
const periods: Readonly<Record<keyof BackupRetention, (snapshot: BackupSnapshot) => unknown>> = {
  last: ({ id }) => id,
  hourly: ({ time }) => Math.floor(time / hourMs),
  daily: ({ time }) => Math.floor(time / dayMs),
  weekly: ({ time }) => Math.floor((time / dayMs + epochWeekday) / 7),
  monthly: ({ time }) => new Date(time).getUTCFullYear() * 12 + new Date(time).getUTCMonth(),
  yearly: ({ time }) => new Date(time).getUTCFullYear(),
};

/**
 * Returns the snapshots that a policy does not keep, from a list with the oldest first. As in restic
 * 0.17, a count that is not used up keeps the oldest snapshot. The last one with data is always kept.
 * Snapshots from after `now` show that a clock is or was wrong. They are kept, and do not count.
 */
export function findExpiredSnapshots(
  allSnapshots: readonly BackupSnapshot[],
  retention: BackupRetention,
  now?: InstantMs,
): readonly BackupSnapshot[] {
  const snapshots = allSnapshots.filter(({ time }) => time <= (now ?? time));
  const kept = new Set([snapshots.findLast(({ sizeBytes }) => sizeBytes !== 0)]);
  const byTime = snapshots.toSorted((a, b) => a.time - b.time);
  for (const [name, toPeriod] of Object.entries(periods)) {
    const count = retention[name as keyof BackupRetention] ?? 0;
    const ordered = name === "last" ? snapshots : byTime;
    const newest = new Map(ordered.map((snapshot) => [toPeriod(snapshot), snapshot]));
    for (const snapshot of [...newest.values()].reverse().slice(0, count)) kept.add(snapshot);
    if (newest.size < count) kept.add(snapshots[0]);
  }
  return snapshots.filter((snapshot) => !kept.has(snapshot));
}
