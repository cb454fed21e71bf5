/** The backend contract for reading the files of managed volumes and of their snapshots. */
import type { ManagedVolume } from "../features/volumes/model/managed-volume.ts";
import type { FileContent, VolumeFilesRequest } from "../wire/volume-files.ts";
import type { BackupLimits } from "./volume-backups.ts";

export interface FileQuery extends Omit<VolumeFilesRequest, "origin"> {
  /** Ends the work on the node. The caller must abort it if it does not read all of the content. */
  readonly signal: AbortSignal;
}

/** The content is that of the file, or a `FileListingJson`. */
export interface VolumeFileBackend {
  /** `admit` receives the row whose data is about to be read, and throws to refuse that. */
  openVolume(
    name: string,
    query: FileQuery,
    admit?: (volume: ManagedVolume) => void,
  ): Promise<FileContent>;
  /** `id` is a prefix of the ID of one of this volume's snapshots. */
  openSnapshot(
    name: string,
    id: string,
    query: FileQuery,
    limits?: BackupLimits,
  ): Promise<FileContent>;
}
