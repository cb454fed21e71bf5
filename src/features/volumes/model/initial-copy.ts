/** The initial copy fills a new volume with the label `shoal.volume.from` from the backup of another. */
import type { BackupSnapshot } from "./backup-snapshot.ts";

/** The last attempt to fill a volume. It stays in the row as the record of where the data came from. */
export interface InitialCopy {
  readonly sourceName: string;
  readonly snapshot: BackupSnapshot;
  /** The volume's own lineage. The record says nothing about data with another one. */
  readonly lineage: string;
  readonly transferId: string;
  /** The newest spec version among the services that mounted the volume. */
  readonly specVersion: number;
  /** The number of attempts with this snapshot since that version, starting at 1. */
  readonly attempt: number;
}

/** The state that users see for a volume whose initial copy is not tried again. */
export const failedCopyState = "failed";
