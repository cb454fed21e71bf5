/** Detects and reports disk-full errors. */
import { isNativeError } from "../../engine/native-core.ts";
import { failure } from "../../lib/errors.ts";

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

/**
 * Converts a disk-full error into an "unavailable" error for `operation`. Other errors are returned
 * unchanged.
 */
export function toDiskFullError(error: unknown, operation: string): unknown {
  return isDiskFull(error)
    ? failure("unavailable", `${operation}: no space left on device`, error)
    : error;
}
