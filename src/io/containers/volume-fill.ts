/** Copies the files that an image has at a mount's target into an empty volume. */
import { mkdir, mkdtemp, readdir, stat, symlink } from "node:fs/promises";
import { join } from "node:path";
import type { PopulateRequest } from "../../engine/volumes/volume-store.ts";
import { resolveWithin } from "../files/link-free-path.ts";
import { mountFileSystem, runProgram, unmountAllBelow } from "../files/mount.ts";
import { pathExists } from "../files/own-files.ts";
import { removeIfEmpty, removeTree } from "../files/remove-tree.ts";

/** The timeout for the copy. */
const copyTimeoutMs = 600_000;
/**
 * Matches the temporary directories in which images are mounted for the copy. Volume names never
 * begin with a dot.
 */
export const imageMountName: RegExp = /^\.image-[A-Za-z0-9]{6}$/;

/** Copies the content of `source` into `target`. `workDirectory` is available for temporary files. */
type Copy = (source: string, target: string, workDirectory: string) => Promise<unknown>;

const copyWithCp: Copy = (source, target) =>
  runProgram("cp", ["-a", "--", `${source}/.`, `${target}/`], copyTimeoutMs);

/**
 * Copies through an archive. `cp -a` sets modes as ACLs, and fails on FUSE file systems that return
 * an I/O error for them, such as rclone.
 */
export const copyWithTar: Copy = async (source, target, workDirectory) => {
  const archive = join(workDirectory, "content.tar");
  const options = [
    "--numeric-owner",
    "--xattrs",
    "--xattrs-include=*",
    "--force-local",
    "-f",
    archive,
  ];
  await runProgram("tar", ["-c", ...options, "-C", source, "."], copyTimeoutMs);
  await runProgram("tar", ["-xp", ...options, "-C", target], copyTimeoutMs);
};

/** Populates a volume from an image. `root` is the directory that contains all volumes. */
export async function fillVolume(
  root: string,
  name: string,
  request: PopulateRequest,
  copy: Copy = copyWithCp,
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
  if (!isInterrupted && (copyMode === "interrupted" || (await readdir(directory)).length > 0))
    return;
  const workDirectory = await mkdtemp(join(root, ".image-"));
  try {
    const source = await resolveWithin(await mountImage(layers, workDirectory), path);
    if (source !== null && (await stat(source)).isDirectory()) {
      await mkdir(marker, { recursive: true });
      await copy(source, directory, workDirectory);
    }
    await removeIfEmpty(marker);
  } finally {
    await unmountAllBelow(workDirectory);
    await removeTree(workDirectory);
  }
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
