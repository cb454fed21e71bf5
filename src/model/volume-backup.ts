/** The backup policy that the labels of a volume define, and the state of its backups. */
import { after, type InstantMs } from "../lib/clock.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import type { BackupRetention } from "./backup-retention.ts";
import type { BackupProgress, BackupSnapshot } from "./backup-snapshot.ts";
import { invalidLabel, labelText, readLabel, shoalLabels } from "./labels.ts";
import { nextDueTime, parseSchedule, type Schedule, scheduleLabel } from "./schedule.ts";
import type { Labels } from "./stored.ts";

export type BackupMode = "pause" | "stop" | "live";

export interface BackupPolicy {
  readonly secretName: string;
  /** A cron expression in UTC, or `off`. */
  readonly schedule: string;
  readonly retention: BackupRetention | null;
  readonly mode: BackupMode;
}

/** A backup, or the prune and check of a repository, that the volume's node runs. */
export interface BackupJob {
  readonly id: string;
  readonly kind: "backup" | "maintenance";
  readonly secretId: string;
  readonly copyId: string;
  readonly mode: BackupMode;
  /** True if the schedule started the job. Only such a job is retried. */
  readonly isScheduled: boolean;
  /**
   * Only the mode `stop` leaves `running`. The node requests `stopping`, the leader confirms
   * `stopped`, and the node reports `resumed` when the tasks may start again.
   */
  readonly phase: "running" | "stopping" | "stopped" | "resumed";
  readonly phaseStartedAt: InstantMs;
  /** Null until the node has begun the job. */
  readonly progress: BackupProgress | null;
}

export interface VolumeBackup {
  /** The schedule from which `dueAt` and `overdueAt` were computed, and when that happened. */
  readonly schedule: string;
  readonly scheduledAt: InstantMs;
  readonly dueAt: InstantMs | null;
  /** The second scheduled time after the last successful backup. */
  readonly overdueAt: InstantMs | null;
  /** The ID for the job that a user has requested, until it starts. */
  readonly requestId: string | null;
  readonly job: BackupJob | null;
  readonly last: CompletedBackup | null;
  /** The latest failure since the last successful backup. */
  readonly failure: BackupFailure | null;
  /** The last prune and check. Before the first one, `at` is the time when backups were enabled. */
  readonly maintenance: {
    readonly at: InstantMs;
    readonly hasRun: boolean;
    readonly error: string | null;
  };
}

export interface CompletedBackup {
  readonly jobId: string;
  readonly secretId: string;
  readonly snapshot: BackupSnapshot;
  readonly warning: string | null;
}

export interface BackupFailure {
  readonly jobId: string;
  readonly reason: string;
  readonly at: InstantMs;
  /** The number of consecutive failures. */
  readonly count: number;
  readonly retryAt: InstantMs | null;
}

/** The snapshot from which a transfer fills its copy. */
export interface RestoreSource {
  readonly secretId: string;
  readonly snapshot: BackupSnapshot;
}

/** Every valid schedule is due within this time, including one for February 29. */
const scheduleHorizonMs: number = 5 * 366 * 24 * 3_600_000;

/** Returns null if the labels do not enable backups. */
export function readBackupPolicy(labels: Labels): BackupPolicy | null {
  const secretName = readLabel(shoalLabels.backup, labels);
  if (secretName === null) return null;
  return {
    secretName,
    schedule: readLabel(shoalLabels.backupSchedule, labels),
    retention: readLabel(shoalLabels.backupKeep, labels),
    mode: readLabel(shoalLabels.backupMode, labels),
  };
}

/** Throws ShoalError("invalid") if the schedule is invalid, or if a label would have no effect. */
export function validateBackupLabels(labels: Labels): void {
  const { backupSchedule, backupKeep, backupMode } = shoalLabels;
  const policy = readBackupPolicy(labels);
  if (policy === null) {
    for (const definition of [backupSchedule, backupKeep, backupMode]) {
      const text = labelText(definition, labels);
      if (text === undefined) continue;
      throw invalidLabel(definition.key, text, "it requires the label shoal.backup=SECRET");
    }
  } else if (policy.schedule !== "off") {
    const epoch = 0 as InstantMs;
    const schedule = parseBackupSchedule(policy.schedule);
    if (nextDueTime(schedule, epoch, after(epoch, scheduleHorizonMs)) !== null) return;
    throw invalidLabel(backupSchedule.key, policy.schedule, "this date never occurs");
  }
}

/** Returns the first scheduled time after `from`, or null if the schedule is off or invalid. */
export function nextBackupTime(schedule: string, from: InstantMs | null): InstantMs | null {
  if (from === null) return null;
  try {
    return nextDueTime(parseBackupSchedule(schedule), from, after(from, scheduleHorizonMs));
  } catch {
    return null;
  }
}

/** Returns true if a backup in the mode `stop` requires that no task uses the volume. */
export function isStoppedForBackup({ backup }: { readonly backup?: VolumeBackup }): boolean {
  return backup?.job?.phase === "stopping" || backup?.job?.phase === "stopped";
}

function parseBackupSchedule(text: string): Schedule {
  try {
    return parseSchedule({ [scheduleLabel]: text }) as Schedule;
  } catch (error) {
    const { key } = shoalLabels.backupSchedule;
    throw failure("invalid", errorMessage(error).replace(scheduleLabel, key), error);
  }
}
