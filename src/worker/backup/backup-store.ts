/** The interface through which a node uses backup repositories. io/backup/ implements it. */
import type { VolumeFreeze } from "../../engine/volumes/freeze.ts";
import type { BackupOwner } from "../../model/backup-owner.ts";
import type { BackupRepository } from "../../model/backup-repository.ts";
import type { BackupRetention } from "../../model/backup-retention.ts";
import type { BackupProgress, BackupSnapshot } from "../../model/backup-snapshot.ts";

export interface BackupRequest {
  readonly repository: BackupRepository;
  readonly volumeName: string;
  readonly directory: string;
  /**
   * Retention removes only the owner's snapshots. A leader of an earlier release sends only the
   * cluster's ID, and nothing is removed then.
   */
  readonly owner: BackupOwner | string;
  /** The mode that is recorded in the snapshot. */
  readonly mode: string;
  /** If null, all snapshots are kept. */
  readonly retention: BackupRetention | null;
  /** Whether a missing repository is created. */
  readonly createsRepository: boolean;
  /** Keeps containers from writing to the volume. If null, the volume is read while they run. */
  readonly quiesce: (() => Promise<VolumeFreeze>) | null;
  readonly onProgress: (progress: BackupProgress) => void;
}

export interface BackupResult {
  readonly snapshot: BackupSnapshot;
  /** The reason why old snapshots could not be removed after the backup, or null. */
  readonly warning: string | null;
}

export interface RestoreRequest {
  readonly repository: BackupRepository;
  readonly snapshot: BackupSnapshot;
  /** An existing, empty directory. It also receives the owner and mode of the volume's root. */
  readonly directory: string;
  readonly onProgress: (progress: BackupProgress) => void;
}

export interface BackupStore {
  /** Lists the complete snapshots of a volume, oldest first. */
  snapshots(
    repository: BackupRepository,
    volumeName: string,
    signal: AbortSignal,
  ): Promise<readonly BackupSnapshot[]>;
  backup(request: BackupRequest, signal: AbortSignal): Promise<BackupResult>;
  restore(request: RestoreRequest, signal: AbortSignal): Promise<void>;
  /** Deletes unused data from the repository and checks its structure. */
  maintain(repository: BackupRepository, signal: AbortSignal): Promise<void>;
}
