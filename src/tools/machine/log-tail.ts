/** Reads the end of a machine's log for error messages. */
import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { logTailBytesMax } from "./limits.ts";
import { isNotFoundError } from "./store.ts";

/** Returns the last logTailBytesMax bytes of a file, or "" if it does not exist. */
export function logTail(path: string): string {
  try {
    const file = openSync(path, "r");
    try {
      const size = fstatSync(file).size;
      const tail = Buffer.alloc(Math.min(size, logTailBytesMax));
      readSync(file, tail, 0, tail.length, size - tail.length);
      return tail.toString("utf8").trim();
    } finally {
      closeSync(file);
    }
  } catch (error) {
    if (isNotFoundError(error)) return "";
    throw error;
  }
}
