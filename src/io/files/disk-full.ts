/** A disk without room, told as such. */
import { isNativeError } from "../../engine/native-core.ts";
import { failure } from "../../lib/errors.ts";

/** True when the error, or what caused it, is a disk without room. */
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

/** The error, or of a full disk what it means for `doing`. */
export function diskError(error: unknown, doing: string): unknown {
  return isDiskFull(error)
    ? failure("unavailable", `${doing}: no space left on device`, error)
    : error;
}
