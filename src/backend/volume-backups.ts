/** The backend contract for the backups of managed volumes. */
import type { InstantMs } from "../lib/clock.ts";
import type { BackupSnapshot } from "../model/backup-snapshot.ts";
import type { StartedTransfer } from "./managed-volumes.ts";

/** Selects a repository and the node that accesses it. Null selects the default. */
export interface RepositoryQuery {
  readonly secret: string | null;
  readonly node: string | null;
}

export interface RestoreQuery extends RepositoryQuery {
  /** A prefix of the snapshot's ID, or the latest time at which it was taken. */
  readonly at: string | InstantMs | null;
  /** The volume that receives the data, if it is not the one that was backed up. */
  readonly as: string | null;
}

export interface VolumeBackupBackend {
  /** Queues a backup, and returns the ID of its job. */
  backUp(name: string): Promise<string>;
  /** Reads the repository, so the swarm does not have to know the volume. */
  snapshots(name: string, query: RepositoryQuery): Promise<readonly BackupSnapshot[]>;
  restore(
    name: string,
    query: RestoreQuery,
  ): Promise<StartedTransfer & { readonly snapshot: BackupSnapshot }>;
}
