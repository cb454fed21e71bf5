/** Looks into the directories of local volumes, without reading more than a few entries. */
import { join } from "node:path";
import * as userPaths from "../../../io/user-paths/user-paths.ts";
import type { VolumeContent } from "../../volumes/volume-store.ts";

const entriesMax = 64;
/** The clock with which the kernel stamps files lags by up to one timer tick. */
const tickMsMax = 10;

export function createVolumeContent(getMountpoint: (name: string) => string): VolumeContent {
  return {
    isEmpty: (name) =>
      hasNoFiles(getMountpoint(name)).catch(
        ({ code, path }: NodeJS.ErrnoException) =>
          code === "ENOENT" && path === getMountpoint(name),
      ),
    isWrittenSince: (name, sinceMs) =>
      isModified(getMountpoint(name), sinceMs - tickMsMax).catch(() => false),
  };
}

async function hasNoFiles(root: string): Promise<boolean> {
  const directories = [root];
  for (const directory of directories) {
    for (const { name, isDirectory } of await userPaths.listEntries(directory, entriesMax)) {
      if (!isDirectory || directories.push(join(directory, name)) > entriesMax) return false;
    }
  }
  return true;
}

async function isModified(root: string, sinceMs: number): Promise<boolean> {
  if ((await userPaths.stat(root)).mtimeMs >= sinceMs) return true;
  for (const { name } of await userPaths.listEntries(root, entriesMax)) {
    const stats = await userPaths.lstat(join(root, name)).catch(() => null);
    if (stats !== null && stats.mtimeMs >= sinceMs) return true;
  }
  return false;
}
