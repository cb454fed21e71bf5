/** A copy of a folder that is whole and durable, or not there. */
import { constants, cp, open, readdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { errorMessage, failure } from "../../lib/errors.ts";
import { syncDirectory } from "./atomic-files.ts";

/** The end of the name of a copy that is not finished. */
export const partSuffix = ".part";

/** Copies `from` to `to`, which must not be there, without the paths that `takes` refuses. Throws naming both when it cannot. */
export async function copyDurably(
  from: string,
  to: string,
  takes: (path: string) => boolean,
): Promise<void> {
  const part = `${to}${partSuffix}`;
  try {
    await rm(part, { recursive: true, force: true });
    await cp(from, part, {
      recursive: true,
      filter: takes,
      // Shares the blocks where the file system can.
      mode: constants.COPYFILE_FICLONE,
      preserveTimestamps: true,
    });
    for (const entry of await readdir(part, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name);
      if (entry.isDirectory()) await syncDirectory(path);
      else if (entry.isFile()) await syncFile(path);
    }
    await syncDirectory(part);
    await rename(part, to);
    await syncDirectory(dirname(to));
  } catch (error) {
    await rm(part, { recursive: true, force: true });
    throw failure("unavailable", `copying ${from} to ${to}: ${errorMessage(error)}`, error);
  }
}

async function syncFile(path: string): Promise<void> {
  const file = await open(path, "r");
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}
