/** The interface through which a node reads the files of a volume or of a snapshot. */
import { ShoalError } from "../../../lib/errors.ts";
import {
  type FileJson,
  type FileListingJson,
  type FileType,
  listedFilesMax,
} from "../model/volume-files.ts";

export interface FileSink {
  /** Called once, before the first chunk. */
  start(sizeBytes: number): void;
  write(chunk: Buffer): Promise<void>;
}

/** Paths are absolute and clean. No symbolic link is followed. */
export interface FileSource {
  list(path: string, signal: AbortSignal): Promise<FileListingJson>;
  read(path: string, sink: FileSink, signal: AbortSignal): Promise<void>;
}

const pathProblems = {
  missing: [
    "not-found",
    "no such file or directory; a path must be UTF-8, and must not lead through a symbolic link",
  ],
  irregular: ["invalid", "it is not a regular file, and symbolic links are not followed"],
  mounted: ["invalid", "another file system is mounted there, which is not part of the volume"],
} as const;

/** A problem of the requested path. Its message reveals nothing about the node or the repository. */
export class PathError extends ShoalError {
  constructor(problem: keyof typeof pathProblems) {
    super(pathProblems[problem][0], pathProblems[problem][1]);
  }
}

export interface FileStatus {
  readonly name: string;
  readonly type: FileType;
  readonly size: number;
  readonly mode: number;
  readonly mtimeMs: number;
  readonly target: string | null;
}

export function writeListing(
  file: FileStatus,
  entries: readonly FileStatus[],
  isTruncated: boolean,
): FileListingJson {
  const sorted = entries.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  return {
    ...writeFile(file),
    Entries: sorted.map(writeFile),
    Truncated: isTruncated,
    Limit: listedFilesMax,
  };
}

function writeFile({ name, type, size, mode, mtimeMs, target }: FileStatus): FileJson {
  return {
    Name: name,
    Type: type,
    Size: type === "file" ? size : null,
    Mode: (mode & 0o7777).toString(8).padStart(4, "0"),
    ModifiedAt: new Date(mtimeMs).toJSON(),
    LinkTarget: target,
  };
}
