/** The state of the backups of a managed volume. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { BackupMode } from "../../../model/backup-policy.ts";
import type { BackupProgress, BackupSnapshot } from "./backup-snapshot.ts";

/** A backup, the check and prune of a repository, or a trial restore, that the volume's node runs. */
export interface BackupJob {
  readonly id: string;
  readonly kind: "backup" | "maintenance" | "verification";
  readonly secretId: string;
  /** The name in the volume's label. Absent in the records of earlier releases. */
  readonly secretName?: string | undefined;
  readonly copyId: string;
  /** The stack that owned the volume when the job began. Absent in the records of earlier releases. */
  readonly stack?: string | undefined;
  /** The IDs of the release steps that the data had when a backup began. */
  readonly steps?: readonly string[] | undefined;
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
  /** When the node last reported that the job is alive. Absent before the first report. */
  readonly reportedAt?: InstantMs;
  /** True while the job waits for the lock of another restic process. */
  readonly isLocked?: boolean;
  /** The part of the data that a maintenance job reads. */
  readonly part?: CheckedPart | null;
  /** The snapshot that a verification restores. */
  readonly snapshot?: BackupSnapshot;
}

/** One of `count` parts of a repository's data. The numbers start at 1. */
export interface CheckedPart {
  readonly number: number;
  readonly count: number;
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
    /** The last check that found no error. */
    readonly checked?: { readonly at: InstantMs; readonly part: CheckedPart | null } | undefined;
  };
  /** The verification that a user has requested, until it starts. */
  readonly verificationRequest?: { readonly id: string; readonly snapshot: BackupSnapshot } | null;
  /** The last verification that showed whether its snapshot restores. */
  readonly verification?: Verification;
  /** The last verification that ended without showing that, for example for lack of space. */
  readonly abortedVerification?: { readonly jobId: string; readonly reason: string };
}

export interface Verification {
  readonly jobId: string;
  readonly snapshotId: string;
  readonly at: InstantMs;
  readonly error: string | null;
}

export interface CompletedBackup {
  readonly jobId: string;
  readonly secretId: string;
  readonly secretName?: BackupJob["secretName"];
  /** The node that made the backup. Absent in the records of 0.1.0. */
  readonly nodeId?: string;
  /** The stack that the snapshot records. Absent in the records of earlier releases. */
  readonly stack?: string | undefined;
  /** The lineage of the data. It is set when the volume gets another copy, and is the volume's until then. */
  readonly lineage?: string | undefined;
  readonly snapshot: BackupSnapshot;
  readonly warning: string | null;
}

export interface BackupFailure {
  readonly jobId: string;
  readonly reason: string;
  /** True if a user has canceled the backup, which causes no alert. */
  readonly isCanceled?: true;
  readonly at: InstantMs;
  /** The number of consecutive failures. */
  readonly count: number;
  readonly retryAt: InstantMs | null;
}

/** The snapshot from which a transfer fills its copy. */
export interface RestoreSource {
  readonly secretId: string;
  readonly snapshot: BackupSnapshot;
  /** The lineage that the volume has after the restore. If absent, it keeps its own. */
  readonly lineage?: string | undefined;
  /** The volume whose snapshot it is. It is set only for an initial copy. */
  readonly sourceName?: string;
}

/** Returns true if the label's secret has made the backup. An earlier release did not record its name. */
export function isInLabelledRepository({ secretName }: CompletedBackup, label: string): boolean {
  return (secretName ?? label).toLowerCase() === label.toLowerCase();
}

/** Returns true if a backup in the mode `stop` requires that no task uses the volume. */
export function isStoppedForBackup({
  backup,
}: {
  readonly backup?: VolumeBackup | undefined;
}): boolean {
  return backup?.job?.phase === "stopping" || backup?.job?.phase === "stopped";
}

/** Returns true if the last check or verification has failed, as opposed to a prune. */
export function hasFailedCheck({ maintenance, verification }: VolumeBackup): boolean {
  const isCheckFailed = maintenance.error !== null && maintenance.checked?.at !== maintenance.at;
  return isCheckFailed || verification?.error != null;
}
