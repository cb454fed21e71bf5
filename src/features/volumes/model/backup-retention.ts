/** The retention policy of a volume's backups, as the label `shoal.backup.keep` states it. */
import type { LabelParser } from "../../../model/label-parsers.ts";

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
