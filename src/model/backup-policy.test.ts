import { expect, test } from "vitest";
import type { InstantMs } from "../lib/clock.ts";
import { nextBackupTime, readBackupPolicy, validateBackupLabels } from "./backup-policy.ts";

const key = "shoal.backup.schedule.timezone";

test.for([
  ["UTC", "2026-07-01T12:00Z", "2026-07-02T02:30Z"],
  ["Europe/Berlin", "2026-07-01T12:00Z", "2026-07-02T00:30Z"],
  ["Europe/Berlin", "2026-12-01T12:00Z", "2026-12-02T01:30Z"],
  // 02:30 does not exist on this day.
  ["Europe/Berlin", "2026-03-28T12:00Z", "2026-03-29T01:00Z"],
] as const)("in %s, the backup after %s is due at %s", ([timeZone, from, due]) => {
  const labels = { "shoal.backup": "offsite", [key]: timeZone };
  validateBackupLabels(labels);
  const schedule = readBackupPolicy(labels)?.schedule ?? "";
  expect(nextBackupTime(schedule, Date.parse(from) as InstantMs)).toBe(Date.parse(due));
});

test("a time zone must exist, and needs backups", () => {
  expect(() => validateBackupLabels({ "shoal.backup": "offsite", [key]: "Mars" })).toThrow(
    new RegExp(`${key}.*expected a time zone`),
  );
  expect(() => validateBackupLabels({ [key]: "UTC" })).toThrow("requires the label shoal.backup");
});
