/**
 * The interface to a node's disk for managed volumes. volumes/node/adapters implements it with
 * directories, and the simulator implements it in memory. Every operation is idempotent.
 */

import type {
  HolderAssignment,
  OldAssignment,
  StandbyAssignment,
  TargetAssignment,
  UnregisteredVolume,
  VolumeProbe,
} from "../../../wire/volumes.ts";
import type { BackupHost } from "../backup/backup-jobs.ts";
import type { TransferProgress } from "../model/managed-volume.ts";
import type { VolumeList } from "../model/node-volumes.ts";

export interface VolumeInventory {
  /** True if the disk has a copy of any managed volume. */
  readonly hasCopies: boolean;
  /** The volumes that have the label of a managed volume, but were never registered. */
  readonly unregistered: readonly UnregisteredVolume[];
  /** Absent in a simulated node without images. */
  readonly list?: VolumeList;
}

export type PauseListener = (name: string, cause: "standby" | "backup", durationMs: number) => void;

export interface ImageHost {
  has(image: string): boolean;
  /** Fetches an image with the registry logins of the volume's services. */
  fetch(
    pull: TargetAssignment["images"][number],
    volumeId: string,
    signal: AbortSignal,
  ): Promise<void>;
}

export interface VolumeHost {
  /** Absent in a simulated node. */
  readonly images?: ImageHost;
  /** Absent in a simulated node. */
  readonly backups?: BackupHost;
  inventory(): Promise<VolumeInventory>;
  /** Calls `listener` when a user creates or removes a volume, or one is renamed. Returns a function that unsubscribes. */
  onChange(listener: (action: "create" | "remove" | "change", name: string) => void): () => void;
  probe(name: string): Promise<VolumeProbe>;
  /** Calls `listener` after each pause of a volume's containers. Absent in a simulated node. */
  onPause?(listener: PauseListener): () => void;
  /**
   * Creates, adopts, activates or verifies the valid copy, according to its state, and seals or
   * unseals it. Returns the lineage that is stored with the data. Rejects with the reason if the node
   * does not have the copy.
   */
  hold(assignment: HolderAssignment): Promise<string | undefined>;
  /** Makes the removal of the volumes that a service declares need force. Absent in a simulated node. */
  protect?(holders: readonly HolderAssignment[]): void;
  /** Rejects with the reason unless the volume is this copy and is not sealed. */
  verify(name: string, copyId: string): Promise<void>;
  /** Returns true if the volume has no files. It never rejects. Absent in a simulated node. */
  isEmpty?(name: string): Promise<boolean>;
  /** Returns the disk usage in bytes. */
  measure(name: string, signal: AbortSignal): Promise<number>;
  /** Does the target's work for the current phase of a transfer. The result is durable when it resolves. */
  receive(
    assignment: TargetAssignment,
    onProgress: (progress: TransferProgress) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /** Updates a standby copy, and returns its age in milliseconds. */
  updateStandby(
    assignment: StandbyAssignment,
    onProgress: (progress: TransferProgress) => void,
    signal: AbortSignal,
  ): Promise<number>;
  setAside(assignment: OldAssignment): Promise<void>;
  /**
   * Handles the copies that no assignment names. A volume becomes an ordinary one, an incomplete
   * copy is removed, and a complete one expires after a day.
   */
  cleanUp(isAssigned: (copyId: string) => boolean): Promise<void>;
}
