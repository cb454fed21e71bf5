/**
 * The interface through which a node uses backup repositories. volumes/backup/adapters/ implements
 * it.
 */
import type { VolumeFreeze } from "../../../engine/volumes/freeze.ts";
import type { BackupOwner } from "../model/backup-owner.ts";
import type { BackupRepository } from "../model/backup-repository.ts";
import type { BackupRetention } from "../model/backup-retention.ts";
import type { BackupProgress, BackupSnapshot } from "../model/backup-snapshot.ts";
import type { CheckedPart } from "../model/volume-backup.ts";

/** Called while a job does work, or waits for the lock of another restic process. */
export type OnActivity = (state: "working" | "locked") => void;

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
  /** The snapshots that do not expire. */
  readonly keptIds?: readonly string[] | undefined;
  /** Whether a missing repository is created. */
  readonly createsRepository: boolean;
  /** Keeps containers from writing to the volume. If null, the volume is read while they run. */
  readonly quiesce: (() => Promise<VolumeFreeze>) | null;
  readonly onProgress: (progress: BackupProgress) => void;
  readonly onActivity: OnActivity;
}

export interface BackupResult {
  readonly snapshot: BackupSnapshot;
  /** A problem that did not prevent the backup, or null. */
  readonly warning: string | null;
}

export interface RestoreRequest {
  readonly repository: BackupRepository;
  readonly snapshot: BackupSnapshot;
  /** An existing, empty directory. It also receives the owner and mode of the volume's root. */
  readonly directory: string;
  readonly onProgress: (progress: BackupProgress) => void;
}

export interface VerifyRequest extends Omit<RestoreRequest, "directory"> {
  readonly volumeName: string;
  readonly onActivity: OnActivity;
}

export interface MaintenanceRequest {
  readonly repository: BackupRepository;
  /** The part of the data that is read. If null, only the structure is checked. */
  readonly part: CheckedPart | null;
  readonly onActivity: OnActivity;
}

export interface BackupStore {
  /** Lists the complete snapshots of a volume, oldest first. It has its own timeout. */
  snapshots(repository: BackupRepository, volumeName: string): Promise<readonly BackupSnapshot[]>;
  backup(request: BackupRequest, signal: AbortSignal): Promise<BackupResult>;
  restore(request: RestoreRequest, signal: AbortSignal): Promise<void>;
  /**
   * Restores a snapshot to scratch space, and removes it again. Resolves with the reason why it does
   * not restore, or null. Rejects if the node could not try it.
   */
  verify(request: VerifyRequest, signal: AbortSignal): Promise<string | null>;
  /**
   * Checks the repository, and then deletes its unused data. Rejects if the check fails. Resolves
   * with the reason why nothing could be deleted, or null.
   */
  maintain(request: MaintenanceRequest, signal: AbortSignal): Promise<string | null>;
}
