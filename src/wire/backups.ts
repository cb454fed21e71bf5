/** The parts of the volume messages that concern backups, and the request for a list of snapshots. */

import type { BackupOwner } from "../features/volumes/model/backup-owner.ts";
import type { BackupRetention } from "../features/volumes/model/backup-retention.ts";
import type { BackupProgress, BackupSnapshot } from "../features/volumes/model/backup-snapshot.ts";
import type { BackupJob, CheckedPart } from "../features/volumes/model/volume-backup.ts";

/** The secret that describes a repository. A node keeps it only in memory. */
export interface RepositorySecret {
  readonly name: string;
  /** The content, base64-encoded. */
  readonly data: string;
}

/** The job in the assignment of the node that has the volume. */
export interface AssignedBackup extends Pick<BackupJob, "id" | "kind" | "mode" | "phase"> {
  readonly secret: RepositorySecret;
  /** The value of the tag `shoal-swarm`, for a node that receives or knows no `owner`. */
  readonly swarmId: string;
  /** Absent if the leader runs an earlier release. */
  readonly owner?: BackupOwner;
  readonly retention: BackupRetention | null;
  /** The snapshots that revisions of stacks record, which the retention leaves alone. */
  readonly keptIds?: readonly string[];
  readonly createsRepository: boolean;
  readonly part?: CheckedPart | null | undefined;
  readonly snapshot?: BackupSnapshot | undefined;
  /** True if the node has reported progress. A daemon that does not know the job has restarted. */
  readonly isStarted: boolean;
}

/** The source in the assignment of the node that restores a volume. */
export interface AssignedRestore {
  readonly secret: RepositorySecret;
  readonly snapshot: BackupSnapshot;
  /** The restore recovers no data, so it must leave as much of the disk free as a move does. */
  readonly needsRoom?: true;
}

/** The state of a job. Each report replaces the previous one. */
export interface BackupReport {
  readonly kind: "backup";
  readonly jobId: string;
  readonly phase: Exclude<BackupJob["phase"], "stopped">;
  readonly progress: BackupProgress;
  /** True while the job waits for the lock of another restic process. */
  readonly isLocked?: boolean;
  /** Null while the job runs. */
  readonly result: BackupOutcome | null;
}

export interface BackupOutcome {
  readonly error: string | null;
  readonly snapshot: BackupSnapshot | null;
  /** A problem of a job that has run to its end: of a backup, a prune, or a verified snapshot. */
  readonly warning: string | null;
}

/** A manager's request to a node. The response is a list of `BackupSnapshot`, oldest first. */
export interface SnapshotsRequest {
  readonly secret: RepositorySecret;
  readonly volumeName: string;
}
