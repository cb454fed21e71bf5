/**
 * Classifies the errors of the operating system. The core, LevelDB and other programs pass them on as
 * text, in the words of strerror(3). Each function takes an error or its text.
 */
import { errorMessage } from "./errors.ts";

export function isDiskFull(error: unknown): boolean {
  return /no space left on device/i.test(errorMessage(error));
}

/** Returns true if the disk cannot be written, which says nothing about the data on it. */
export function isDiskUnwritable(error: unknown): boolean {
  const pattern = /No space left|Read-only file system|quota exceeded|Input\/output error/i;
  return pattern.test(errorMessage(error));
}

export function isMissingFile(error: unknown): boolean {
  return /No such file/.test(errorMessage(error));
}

export function isNotDirectory(error: unknown): boolean {
  return /Not a directory/.test(errorMessage(error));
}

export function isNetworkUnreachable(error: unknown): boolean {
  return /network is unreachable|ENETUNREACH/.test(errorMessage(error));
}

export function isNotPermitted(error: unknown): boolean {
  return /\b(EACCES|EPERM)\b/.test(errorMessage(error));
}

export function isUnmappableMount(error: unknown): boolean {
  return /does not support idmapped mounts/.test(errorMessage(error));
}

export function isDeniedByKernel(error: unknown): boolean {
  return /Permission denied|Operation not permitted/.test(errorMessage(error));
}
