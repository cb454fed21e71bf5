/** The row that records the scheduled backups of the swarm, and the restore that has created it. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { Stored } from "../../../model/stored.ts";
import type { RestorePlan } from "./plan.ts";

/** The ID of the only row of the table `swarmBackups`. */
export const swarmBackupStateId = "default";

export interface SwarmBackupState extends Stored {
  /** The setting from which `dueAt` and `overdueAt` were computed, or null while backups are off. */
  readonly setting: { readonly secretId: string; readonly schedule: string } | null;
  readonly dueAt: InstantMs | null;
  /** The second scheduled time after the last successful backup. */
  readonly overdueAt: InstantMs | null;
  /** The ID for the backup that a user has requested, until it starts. */
  readonly requestId: string | null;
  /** The backup in progress. A new leader starts it again. */
  readonly job: SwarmBackupJob | null;
  readonly last: CompletedSwarmBackup | null;
  /** The latest failure since the last successful backup. */
  readonly failure: { readonly jobId: string; readonly reason: string } | null;
  /** When a backup has last checked and pruned the repository, or backups were enabled. */
  readonly maintainedAt: InstantMs | null;
  /** The number of restores and forced quorums. A Raft index orders only the states between two. */
  readonly recoveries: number;
  readonly restore: Restore | null;
}

export interface SwarmBackupJob {
  readonly id: string;
  readonly secretId: string;
}

export interface CompletedSwarmBackup {
  readonly jobId: string;
  readonly secretName: string;
  readonly snapshotId: string;
  /** When the state was read, and its Raft index. */
  readonly at: InstantMs;
  readonly index: number;
  readonly imageCount: number;
  /** The snapshots that were the last backups of volumes, and that the repository lacked. */
  readonly missingSnapshotIds: readonly string[];
  /** A problem that did not prevent the backup, or null. */
  readonly warning: string | null;
}

export interface Restore {
  readonly plan: RestorePlan;
  /** No task starts until all servers have joined, because they would crowd on the first one. */
  readonly isJoining: boolean;
}

export type SwarmBackupFields = Omit<SwarmBackupState, "id" | "meta">;
