/** Copies a directory atomically and durably. */
import { constants, cp, open, readdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { errorMessage, failure } from "../../lib/errors.ts";
import { syncDirectory } from "./atomic-files.ts";

/** The name suffix of an incomplete copy. */
export const partSuffix = ".part";

/**
 * Copies `from` to `to`, which must not exist, skipping the paths for which `shouldCopy` returns
 * false. Errors name both directories.
 */
export async function copyDurably(
  from: string,
  to: string,
  shouldCopy: (path: string) => boolean,
): Promise<void> {
  const partialPath = `${to}${partSuffix}`;
  try {
    await rm(partialPath, { recursive: true, force: true });
    await cp(from, partialPath, {
      recursive: true,
      filter: shouldCopy,
      // Use reflinks if the file system supports them.
      mode: constants.COPYFILE_FICLONE,
      preserveTimestamps: true,
    });
    for (const entry of await readdir(partialPath, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name);
      if (entry.isDirectory()) await syncDirectory(path);
      else if (entry.isFile()) await syncFile(path);
    }
    await syncDirectory(partialPath);
    await rename(partialPath, to);
    await syncDirectory(dirname(to));
  } catch (error) {
    await rm(partialPath, { recursive: true, force: true });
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
