/**
 * Classifies the errors of the operating system. The core, LevelDB and other programs pass them on as
 * text, in the words of strerror(3).
 */
import { errorMessage } from "./errors.ts";

export function isDiskFull(error: unknown): boolean {
  return /no space left on device/i.test(errorMessage(error));
}
