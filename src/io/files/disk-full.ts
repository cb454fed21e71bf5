/** Detects and reports disk-full errors. */
import { statfs } from "node:fs/promises";
import { failure } from "../../lib/errors.ts";
import { isNativeError } from "../../wire/native-core.ts";

/** A database or a log needs a few new files at the same time. */
const freeInodesMin = 8;

/** Returns true if the error, or any error in its chain of causes, indicates a full disk. */
export function isDiskFull(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const { code } = error as NodeJS.ErrnoException;
  return (
    code === "ENOSPC" ||
    code === "EDQUOT" ||
    isNativeError(error, "full") ||
    isDiskFull(error.cause)
  );
}

/** Returns true if the error is that of a file system that is full or read-only. */
export function isDiskUnwritable(error: unknown): boolean {
  return isDiskFull(error) || (error as NodeJS.ErrnoException | null)?.code === "EROFS";
}

/**
 * Returns the space that an unprivileged process can use for new files below `path`, which is 0 if
 * the file system has run out of inodes.
 */
export async function usableBytes(path: string): Promise<number> {
  const { bavail, bsize, files, ffree } = await statfs(path);
  // File systems without a fixed number of inodes report a total of 0.
  return files > 0 && ffree < freeInodesMin ? 0 : bavail * bsize;
}

/**
 * Converts a disk-full error into an "unavailable" error for `operation`. Other errors are returned
 * unchanged.
 */
export function toDiskFullError(error: unknown, operation: string): unknown {
  return isDiskFull(error)
    ? failure("unavailable", `${operation}: no space left on device`, error)
    : error;
}
