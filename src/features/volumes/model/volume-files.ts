/** The files of a volume or of a snapshot, as the API returns them, and the limits of reading them. */

export type FileType = "file" | "directory" | "symlink" | "fifo" | "socket" | "device" | "other";

export interface FileJson {
  /** Bytes that are not UTF-8 are replaced by U+FFFD. The root's name is empty. */
  readonly Name: string;
  readonly Type: FileType;
  /** Null unless it is a regular file. */
  readonly Size: number | null;
  /** The permissions as four octal digits. */
  readonly Mode: string;
  /** Null if the time is out of range. */
  readonly ModifiedAt: string | null;
  readonly LinkTarget: string | null;
}

/** The file at a path. Only a directory has entries. */
export interface FileListingJson extends FileJson {
  /** They are sorted by name. */
  readonly Entries: readonly FileJson[];
  /** True if the directory has further entries. */
  readonly Truncated: boolean;
  readonly Limit: number;
}

/**
 * @limit API requests: Listed entries of a directory in a volume or a snapshot. The response has
 * `Truncated`. The other files can be opened by their path.
 */
export const listedFilesMax = 2_000;
/**
 * @limit API requests: Names and link targets of a listed directory, in characters. The list of a volume has
 * `Truncated`, and that of a snapshot omits further targets.
 */
export const listedTextLengthMax = 1_000_000;
/** @limit API requests: Path of a file in a volume, in bytes. Status 400. */
export const filePathBytesMax = 4_096;
/**
 * @limit API requests: Files of volumes that a node sends at once, and directories that it lists.
 * Another request waits for 5 seconds, and then gets status 503.
 */
export const fileReadsMax = 4;
export const fileQueueMsMax = 5_000;
/**
 * @limit API requests: Time without progress while the files of a volume are read, in milliseconds.
 * The request fails, or the download is aborted.
 */
export const fileIdleMsMax = 60_000;
/** @limit API requests: Download of a volume's file, in milliseconds. The download is aborted. */
export const downloadMsMax: number = 12 * 3_600_000;
