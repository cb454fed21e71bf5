/** Copies the files that an image has at a mount's target into an empty volume. */
import { mkdir, mkdtemp, symlink } from "node:fs/promises";
import { join } from "node:path";
import { resolveWithin } from "../../../io/files/link-free-path.ts";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { mountFileSystem, unmountAllBelow } from "../../../io/files/mount.ts";
import { pathExists } from "../../../io/files/own-files.ts";
import { removeIfEmpty, removeTree } from "../../../io/files/remove-tree.ts";
import { execute } from "../../../io/programs/execute.ts";
import { isEmptyDirectory, stat } from "../../../io/user-paths/user-paths.ts";
import { failure } from "../../../lib/errors.ts";
import type { PopulateRequest } from "../../volumes/volume-store.ts";

/** The timeout for the copy. */
const copyTimeoutMs = 600_000;
/**
 * Matches the temporary directories in which images are mounted for the copy. Volume names never
 * begin with a dot.
 */
export const imageMountName: RegExp = /^\.image-[A-Za-z0-9]{6}$/;

/**
 * Populates a volume from an image. `root` is the directory that contains all volumes. `keepsHoles`
 * must be false for a file system that may support only sequential writes.
 */
export async function fillVolume(
  root: string,
  name: string,
  request: PopulateRequest,
  { keepsHoles }: { readonly keepsHoles: boolean } = { keepsHoles: true },
): Promise<void> {
  const { directory, layers, path, copyMode } = request;
  const destination = await stat(directory);
  if (!destination.isDirectory()) return;
  // The marker's name includes the directory's inode, so that an interrupted copy is never resumed
  // onto a disk that was mounted there later.
  const marker = join(root, name, `filling-${destination.ino}`);
  // A container is about to write to the volume. Remove the marker, because a resumed copy would
  // overwrite the container's files.
  if (copyMode === "never") return await removeIfEmpty(marker);
  const isInterrupted = await pathExists(marker);
  if (!isInterrupted && (copyMode === "interrupted" || !(await isEmptyDirectory(directory))))
    return;
  await withMountedLayers(root, layers, async (image) => {
    const source = await resolveWithin(image, path);
    if (source !== null && (await stat(source)).isDirectory()) {
      await makeDirectories(marker);
      await copyTree(source, directory, keepsHoles);
    }
    await removeIfEmpty(marker);
  });
}

/** Calls `use` with a directory that shows the image. `root` is the directory that contains all volumes. */
export async function withMountedLayers<T>(
  root: string,
  layers: readonly string[],
  use: (directory: string) => Promise<T>,
): Promise<T> {
  const workDirectory = await mkdtemp(join(root, ".image-"));
  try {
    return await use(await mountImage(layers, workDirectory));
  } finally {
    await unmountAllBelow(workDirectory);
    await removeTree(workDirectory);
  }
}

/**
 * Copies with tar. The `cp -a` of the Rust coreutils changes the mode of a symlink's target, which
 * can be a file of the host. GNU's sets modes as ACLs, which fails on FUSE file systems such as rclone.
 */
async function copyTree(source: string, target: string, keepsHoles: boolean): Promise<void> {
  const tar =
    "tar --numeric-owner --xattrs --xattrs-include='*' --xattrs-exclude=security.selinux -f -";
  const script = `${tar} -c ${keepsHoles ? "--sparse" : ""} -C "$1" . | ${tar} -xp -C "$2"`;
  const args = ["--norc", "-o", "pipefail", "-c", script, "bash", source, target];
  const { problem } = await execute("bash", args, { timeoutMs: copyTimeoutMs });
  if (problem === null) return;
  throw failure("invalid", `copying the image's files to ${target}: ${problem}`);
}

/**
 * Mounts the layers read-only below `workDirectory`, as a container would see them, and returns the
 * mount point.
 */
async function mountImage(layers: readonly string[], workDirectory: string): Promise<string> {
  const merged = join(workDirectory, "merged");
  await mkdir(merged);
  // Use short names, because all mount options must fit in one memory page. An overlay needs two
  // layers, so the empty mount point serves as the lowest.
  const names = ["merged"];
  for (const [index, layer] of layers.entries()) {
    await symlink(layer, join(workDirectory, String(index)));
    names.unshift(String(index));
  }
  const options = ["ro", `lowerdir=${names.join(":")}`];
  await mountFileSystem(
    { type: "overlay", source: "overlay", target: merged, options },
    workDirectory,
  );
  return merged;
}
