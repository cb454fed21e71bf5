/** The interface through which a node uses backup repositories. io/backup/ implements it. */
import type { VolumeFreeze } from "../../engine/volumes/freeze.ts";
import type { BackupRepository } from "../../model/backup-repository.ts";
import type { BackupRetention } from "../../model/backup-retention.ts";
import type { BackupProgress, BackupSnapshot } from "../../model/backup-snapshot.ts";

export interface BackupRequest {
  readonly repository: BackupRepository;
  readonly volumeName: string;
  readonly directory: string;
  /** The swarm's ID. Retention removes only the snapshots that this swarm has created. */
  readonly swarmId: string;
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
