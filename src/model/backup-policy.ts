/** The backup policy that the labels of a volume define. */

import type { BackupRetention } from "../features/volumes/model/backup-retention.ts";
import { after, type InstantMs } from "../lib/clock.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import { invalidLabel, labelText, readLabel, shoalLabels } from "./labels.ts";
import { nextDueTime, parseSchedule, type Schedule, scheduleLabel } from "./schedule.ts";
import type { Labels } from "./stored.ts";

export interface BackupPolicy {
  readonly secretName: string;
  /** A cron expression, or `off`. As in a crontab, it begins with `CRON_TZ=ZONE` unless it is in UTC. */
  readonly schedule: string;
  readonly retention: BackupRetention | null;
  readonly mode: BackupMode;
  /** The share of the repository's data that each check reads, if a label sets it. */
  readonly checkPercent: number | null;
}

/** Every valid schedule is due within this time, including one for February 29. */
const scheduleHorizonMs: number = 5 * 366 * 24 * 3_600_000;

/** Returns null if the labels do not enable backups. */
export function readBackupPolicy(labels: Labels): BackupPolicy | null {
  const secretName = readLabel(shoalLabels.backup, labels);
  if (secretName === null) return null;
  const schedule = readLabel(shoalLabels.backupSchedule, labels);
  const timeZone = readLabel(shoalLabels.backupTimeZone, labels);
  return {
    secretName,
    schedule:
      schedule === "off" || timeZone === "UTC" ? schedule : `CRON_TZ=${timeZone} ${schedule}`,
    retention: readLabel(shoalLabels.backupKeep, labels),
    mode: readLabel(shoalLabels.backupMode, labels),
    checkPercent: readLabel(shoalLabels.backupCheck, labels),
  };
}

/** Throws ShoalError("invalid") if the schedule is invalid, or if a label would have no effect. */
export function validateBackupLabels(labels: Labels): void {
  const { backupSchedule, backupTimeZone, backupKeep, backupMode, backupCheck } = shoalLabels;
  const policy = readBackupPolicy(labels);
  if (policy === null) {
    for (const definition of [
      backupSchedule,
      backupTimeZone,
      backupKeep,
      backupMode,
      backupCheck,
    ]) {
      const text = labelText(definition, labels);
      if (text === undefined) continue;
      throw invalidLabel(definition.key, text, "it requires the label shoal.backup=SECRET");
    }
  } else if (policy.schedule !== "off") {
    const epoch = 0 as InstantMs;
    const text = readLabel(backupSchedule, labels);
    const schedule = parseBackupSchedule(text, readLabel(backupTimeZone, labels));
    if (nextDueTime(schedule, epoch, after(epoch, scheduleHorizonMs)) !== null) return;
    throw invalidLabel(backupSchedule.key, text, "this date never occurs");
  }
}

/** Returns the first scheduled time after `from`, or null if the schedule is off or invalid. */
export function nextBackupTime(schedule: string, from: InstantMs | null): InstantMs | null {
  if (from === null) return null;
  const [, timeZone = "UTC", text = schedule] = /^CRON_TZ=(\S+) (.*)$/s.exec(schedule) ?? [];
  try {
    return nextDueTime(parseBackupSchedule(text, timeZone), from, after(from, scheduleHorizonMs));
  } catch {
    return null;
  }
}

function parseBackupSchedule(text: string, timeZone: string): Schedule {
  try {
    // A leader of an earlier release would make no backups with a macro.
    if (text.trim().split(/\s+/).length !== 5) {
      const reason = "expected five fields: minute, hour, day, month, day of week";
      throw invalidLabel(scheduleLabel, text, reason);
    }
    return parseSchedule({
      [scheduleLabel]: text,
      [shoalLabels.scheduleTimeZone.key]: timeZone,
    }) as Schedule;
  } catch (error) {
    const { key } = shoalLabels.backupSchedule;
    throw failure("invalid", errorMessage(error).replace(scheduleLabel, key), error);
  }
}

export type BackupMode = "pause" | "stop" | "live";
