/** Traces that a container's mounts leave in its layer: without them equal commands make equal layers. */
import { lstat, readdir, realpath, rm, rmdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { findInLayers } from "../../store/layers/layered-files.ts";

/** Removes the empty places of `targets` from an upper directory, and directories above them that say nothing new. */
export async function removeMountPoints(
  upper: string,
  layers: readonly string[],
  targets: Iterable<string>,
): Promise<void> {
  // The deepest come first.
  for (const target of [...targets].sort().reverse()) {
    for (let path = target; path !== "/"; path = dirname(path)) {
      if (!(await removeTrace(upper, layers, path))) break;
    }
  }
}

async function removeTrace(
  upper: string,
  layers: readonly string[],
  path: string,
): Promise<boolean> {
  const own = join(upper, path);
  const info = await lstat(own).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT" || error.code === "ENOTDIR") return null;
    throw error;
  });
  if (info === null) return false;
  // The command may have replaced a parent with a symbolic link, which would lead out of the layer.
  if ((await realpath(dirname(own))) !== join(await realpath(upper), dirname(path), "."))
    return false;
  const below = await findInLayers(layers, path.split("/").slice(1));
  if (info.isDirectory()) {
    if ((await readdir(own)).length > 0) return false;
    if (below !== null) {
      const { mode, uid, gid } = await lstat(below.path);
      if (mode !== info.mode || uid !== info.uid || gid !== info.gid) return false;
    }
    await rmdir(own);
    return true;
  }
  if (!info.isFile() || info.size > 0 || below !== null) return false;
  await rm(own);
  return true;
}
