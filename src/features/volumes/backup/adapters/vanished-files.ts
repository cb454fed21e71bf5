/**
 * Tells files that were deleted during a backup from files that could not be read. restic before 0.18
 * reports both as errors, and exits with code 3.
 */
import { constants } from "node:os";
import { join, relative } from "node:path";
import { lstat } from "../../../../io/user-paths/user-paths.ts";
import { confinedRoot, dataName } from "./confined-process.ts";

/** The maximum number of errors that are kept for a check of their files. */
const suspectsMax = 10_000;

export class VanishedFiles {
  /** The paths of the errors that do not state their cause. */
  readonly #suspects: string[] = [];
  #hasVanished = false;

  /** Takes a line of the error output of `restic backup --json`. */
  note(line: string): void {
    const { during, item = "", error } = parseError(line);
    // The scan only estimates the size.
    if (during !== "archival") return;
    const isDeleted =
      error?.Err === constants.errno.ENOENT ||
      error?.message?.endsWith("no such file or directory");
    if (isDeleted === true) this.#hasVanished = true;
    else if (this.#suspects.length <= suspectsMax) this.#suspects.push(item);
  }

  /** Returns true if every error was about a file of `directory` that no longer exists. */
  async explainAllErrors(directory: string): Promise<boolean> {
    if (this.#suspects.length > suspectsMax) return false;
    for (const item of this.#suspects) {
      const path = relative(
        join(confinedRoot, dataName),
        join(confinedRoot, item.replace(confinedRoot, "")),
      );
      // JSON cannot carry a name that is not UTF-8, so such a file would appear to be gone.
      if (path.startsWith("../") || path.includes("\ufffd")) return false;
      const code = await lstat(join(directory, path)).then(
        () => null,
        (error: NodeJS.ErrnoException) => error.code,
      );
      if (code !== "ENOENT") return false;
    }
    return this.#hasVanished || this.#suspects.length > 0;
  }
}

interface ResticErrorMessage {
  readonly during?: string;
  readonly item?: string;
  /** Earlier versions have an errno or no details, and later ones have a message. */
  readonly error?: { readonly Err?: unknown; readonly message?: string };
}

function parseError(line: string): ResticErrorMessage {
  try {
    return JSON.parse(line.slice(line.indexOf("{"))) ?? {};
  } catch {
    return {};
  }
}
