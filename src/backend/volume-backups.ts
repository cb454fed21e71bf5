/** The backend contract for the backups of managed volumes. */

import type { RelatedSnapshot } from "../features/volumes/model/backup-history.ts";
import type { InstantMs } from "../lib/clock.ts";
import { errorMessage, ShoalError } from "../lib/errors.ts";
import type { StartedTransfer } from "./managed-volumes.ts";

/** Selects a repository and the node that accesses it. Null selects the default. */
export interface RepositoryQuery {
  readonly secret: string | null;
  readonly node: string | null;
  readonly limits?: BackupLimits;
}

/** What the query of a user who is limited to some stacks may use. */
export interface BackupLimits {
  readonly secretId: string;
  readonly allowsSnapshot: (snapshot: RelatedSnapshot) => boolean;
  readonly allowsNode: (nodeId: string) => boolean;
  /** The stack of the volume that a restore creates. */
  readonly newStack?: string | undefined;
}

export interface RestoreQuery extends RepositoryQuery {
  /** A prefix of the snapshot's ID, or the latest time at which it was taken. */
  readonly at: string | InstantMs | null;
  /** The volume that receives the data, if it is not the one that was backed up. */
  readonly as: string | null;
  /** Nothing starts once it is aborted, because a slow repository may outlast the user's decision. */
  readonly signal: AbortSignal;
}

export interface VolumeBackupBackend {
  /** Queues a backup, and returns the ID of its job. */
  backUp(name: string): Promise<string>;
  /** Reads the repository, so the swarm does not have to know the volume. */
  snapshots(name: string, query: RepositoryQuery): Promise<readonly RelatedSnapshot[]>;
  restore(
    name: string,
    query: RestoreQuery,
  ): Promise<StartedTransfer & { readonly snapshot: RelatedSnapshot }>;
  /** Queues the restore of a snapshot to scratch space. */
  verify(
    name: string,
    query: Pick<RestoreQuery, "at" | "limits" | "signal">,
  ): Promise<{ readonly jobId: string; readonly snapshot: RelatedSnapshot }>;
}

/** A failure to read a repository or a volume. Its message may quote the secret, or a path on a node. */
export class RepositoryError extends ShoalError {
  readonly operation: string;

  constructor(operation: string, cause: unknown) {
    super(cause instanceof ShoalError ? cause.code : "internal", errorMessage(cause), cause);
    this.operation = operation;
  }
}
