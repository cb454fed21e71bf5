/** The retention policy of a volume's backups, as the label `shoal.backup.keep` states it. */
import type { InstantMs } from "../lib/clock.ts";
import type { BackupSnapshot } from "./backup-snapshot.ts";
import type { LabelParser } from "./label-parsers.ts";

const periodBySuffix = {
  "": "last",
  h: "hourly",
  d: "daily",
  w: "weekly",
  m: "monthly",
  y: "yearly",
} as const;

/** The number of periods of each kind whose newest snapshot is kept. */
export type BackupRetention = {
  readonly [Period in (typeof periodBySuffix)[keyof typeof periodBySuffix]]?: number;
};

export const backupRetention: LabelParser<BackupRetention> = {
  expected:
    "positive counts such as 7d,4w,6m, with each of h, d, w, m and y at most once, or a number of latest snapshots",
  parse(text) {
    const retention: Partial<Record<keyof BackupRetention, number>> = {};
    for (const part of text.split(",")) {
      const match = /^([1-9]\d{0,4})([hdwmy]?)$/.exec(part.trim());
      if (match === null) return undefined;
      const period = periodBySuffix[match[2] as keyof typeof periodBySuffix];
      if (period in retention) return undefined;
      retention[period] = Number(match[1]);
    }
    return retention;
  },
};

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
 * Returns the snapshots that a policy does not keep, from a list that is sorted by time. As in restic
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
  for (const [name, toPeriod] of Object.entries(periods)) {
    const count = retention[name as keyof BackupRetention] ?? 0;
    const newest = new Map(snapshots.map((snapshot) => [toPeriod(snapshot), snapshot]));
    for (const snapshot of [...newest.values()].reverse().slice(0, count)) kept.add(snapshot);
    if (newest.size < count) kept.add(snapshots[0]);
  }
  return snapshots.filter((snapshot) => !kept.has(snapshot));
}
