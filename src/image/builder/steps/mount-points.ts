/**
 * Removes the mount points that a container leaves in its layer, so that identical commands produce
 * identical layers.
 */
import { lstat, readdir, readlink, realpath, rm, rmdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { followWithin } from "../../../io/files/link-free-path.ts";
import { findInLayers } from "../../store/layers/layered-files.ts";

/**
 * Removes the empty mount points of `targets` from an upper directory, along with parent
 * directories that are empty and unchanged.
 */
export async function removeMountPoints(
  upper: string,
  layers: readonly string[],
  targets: Iterable<string>,
): Promise<void> {
  const paths: string[] = [];
  for (const target of targets) paths.push(await followInLayers(layers, target));
  // Process the deepest paths first.
  for (const target of paths.sort().reverse()) {
    for (let path = target; path !== "/"; path = dirname(path)) {
      if (!(await removeIfUnchanged(upper, layers, path))) break;
    }
  }
}

/** A mount point is created where the links of the image lead. */
async function followInLayers(layers: readonly string[], path: string): Promise<string> {
  const find = (name: string) => findInLayers(layers, name.split("/").slice(1));
  const { resolved } = await followWithin("/", path, {
    async lstat(name) {
      const isLink = (await find(name))?.kind === "link";
      return { isSymbolicLink: () => isLink };
    },
    readlink: async (name) => await readlink((await find(name))?.path ?? ""),
  });
  return resolved;
}

async function removeIfUnchanged(
  upper: string,
  layers: readonly string[],
  path: string,
): Promise<boolean> {
  const upperPath = join(upper, path);
  const info = await lstat(upperPath).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT" || error.code === "ENOTDIR") return null;
    throw error;
  });
  if (info === null) return false;
  // The command may have replaced a parent with a symlink that points outside the layer.
  if ((await realpath(dirname(upperPath))) !== join(await realpath(upper), dirname(path), "."))
    return false;
  const lowerEntry = await findInLayers(layers, path.split("/").slice(1));
  if (info.isDirectory()) {
    if ((await readdir(upperPath)).length > 0) return false;
    if (lowerEntry !== null) {
      const { mode, uid, gid } = await lstat(lowerEntry.path);
      if (mode !== info.mode || uid !== info.uid || gid !== info.gid) return false;
    }
    await rmdir(upperPath);
    return true;
  }
  if (!info.isFile() || info.size > 0 || lowerEntry !== null) return false;
  await rm(upperPath);
  return true;
}
