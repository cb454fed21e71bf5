/** Reads files whose paths the user supplies. */
import { readFileSync } from "node:fs";
import { getSystemErrorMap } from "node:util";
import { errorMessage, failure } from "../lib/errors.ts";

/** Throws `invalid` with the Docker CLI's message, for example `open a.yml: no such file or directory`. */
export function readUserFile(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    const { errno = 0, code, syscall = "open" } = error as NodeJS.ErrnoException;
    const reason = code === "EISDIR" ? "is a directory" : getSystemErrorMap().get(errno)?.[1];
    throw failure("invalid", `${syscall} ${path}: ${reason ?? errorMessage(error)}`, error);
  }
}
