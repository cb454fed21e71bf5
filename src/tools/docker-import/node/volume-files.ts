/**
 * Shares a Docker volume's directory with Shoal, and later hands it over.
 *
 * Until the handover, `_data` of Shoal's volume is a symbolic link to Docker's directory. At every
 * point of the handover, `_data` is the link, the complete data, or absent. It is never an empty or
 * partial directory. Each function can be repeated after a crash.
 */
import { randomBytes } from "node:crypto";
import {
  lstat,
  opendir,
  readdir,
  readlink,
  rename,
  rmdir,
  stat,
  statfs,
  symlink,
  unlink,
} from "node:fs/promises";
import { dirname, join } from "node:path";
import { syncDirectory } from "../../../io/files/atomic-files.ts";
import { directorySize } from "../../../io/files/bytes-below.ts";
import { mountsBelow, syncFileSystem } from "../../../io/files/mount.ts";
import { removeTree } from "../../../io/files/remove-tree.ts";
import { failure } from "../../../lib/errors.ts";
import { isContainerId, isHostId } from "../../../model/id-mapping.ts";
import type { IdMapping } from "../../../model/user-namespace.ts";
import { withDeadline } from "../deadline.ts";
import { requestTimeoutMs, treeTimeoutMs } from "../limits.ts";
import { copyTree } from "./copy-tree.ts";
import { copyUnshifted, findUnmappedOwner } from "./unshift.ts";

/** The `_data` directories of one volume in the two engines. */
export interface VolumePaths {
  readonly docker: string;
  readonly shoal: string;
  /** The mapping by which the owners in Docker's directory are shifted. */
  readonly remap?: IdMapping | undefined;
  /** Unless it is set, a copy converts the shifted owners. */
  readonly keepsOwners?: true;
}
export type DirectoryState = "missing" | "empty" | "data";
/** `external` means that the operator has mounted or linked the data, so it stays where it is. */
export type MoveResult = "done" | "needs-copy" | "external";

/** Docker's directory after the rename. It is the only copy of the data, and is never deleted. */
const movedName = "_data.moved";
/** A complete copy that has been flushed to the disk. */
const copiedName = "_data.copied";
/** Each attempt to copy has its own directory, because the `cp` of a killed attempt may still run. */
const copyingPrefix = "_data.copying-";
/** A copy that can no longer be activated. */
const cancelledPrefix = "_data.cancelled-";

export async function inspectDirectory(path: string): Promise<DirectoryState> {
  const directory = await opendir(path).catch(nullIfMissing);
  if (directory === null) return "missing";
  try {
    return (await directory.read()) === null ? "empty" : "data";
  } finally {
    await directory.close();
  }
}

/** Replaces the empty directory of a new Shoal volume with a link to Docker's directory. */
export async function linkVolume(paths: VolumePaths): Promise<void> {
  if ((await inspectDirectory(paths.docker)) === "missing") {
    throw failure("failed-precondition", `${paths.docker} does not exist`);
  }
  if (await isLinked(paths)) return;
  if (paths.remap && !isHostId(paths.remap.uids, (await stat(paths.docker)).uid)) {
    // The engine recognizes a volume with shifted owners by the owner of this directory.
    const reason = `the owner of ${paths.docker} is outside the ranges of userns-remap`;
    const command = `chown ${paths.remap.uids[0]?.hostId} ${paths.docker}`;
    throw failure("failed-precondition", `${reason}; change it with "${command}"`);
  }
  // rmdir fails for a directory that is not empty, so it cannot delete data.
  await rmdir(paths.shoal).catch(nullIfMissing);
  await symlink(paths.docker, paths.shoal);
  await syncDirectory(dirname(paths.shoal));
}

/** Returns true if removing Shoal's volume would delete no data. */
export async function holdsNoData(paths: VolumePaths): Promise<boolean> {
  return (await isLinked(paths)) || (await inspectDirectory(paths.shoal)) !== "data";
}

/** Returns why the shifted owners of a linked volume cannot be converted, or null if they can. */
export async function findReasonToKeepOwners(paths: VolumePaths): Promise<string | null> {
  if (paths.remap === undefined || !(await isLinked(paths)) || !(await exists(paths.docker)))
    return null;
  if (await isExternal(paths.docker)) return "it is a mount or a link";
  return await findUnmappedOwner(paths.docker, paths.remap);
}

/** Renames Docker's directory to Shoal's. Running containers keep their mounts of it. */
export async function moveVolume(paths: VolumePaths): Promise<MoveResult> {
  const directory = dirname(paths.shoal);
  const moved = join(directory, movedName);
  if (await exists(moved)) return await activate(paths, moved);
  if (!(await isLinked(paths))) {
    const stats = await lstat(paths.shoal).catch(nullIfMissing);
    const copied = join(directory, copiedName);
    if (await exists(copied)) return await activate(paths, copied);
    if (stats?.isDirectory() === true) return "done";
    const reason = `${paths.shoal} is no longer a link to ${paths.docker}`;
    throw failure("failed-precondition", `${reason}; restore the link`);
  }
  if (await isExternal(paths.docker)) return "external";
  if (paths.remap !== undefined) {
    if (!paths.keepsOwners) return "needs-copy";
    // Without the link, the engine would take this owner for an ID that is not shifted.
    if (isContainerId(paths.remap.uids, (await stat(paths.docker)).uid)) return "external";
  }
  try {
    await rename(paths.docker, moved);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EXDEV") return "needs-copy";
    throw error;
  }
  await Promise.all([syncDirectory(directory), syncDirectory(dirname(paths.docker))]);
  return await activate(paths, moved);
}

/** Removes the leftovers of earlier attempts, and throws if a copy would not fit. */
export async function prepareCopy(paths: VolumePaths): Promise<void> {
  const directory = dirname(paths.shoal);
  for (const name of await readdir(directory)) {
    if (name.startsWith(cancelledPrefix)) await removeTree(join(directory, name));
  }
  if (!(await isLinked(paths))) return;
  const [bytes, { bavail, bsize }] = [await directorySize(paths.docker), await statfs(directory)];
  if (bytes < bavail * bsize) return;
  const reason = `${paths.docker} has ${bytes} bytes, but ${directory} has ${bavail * bsize} free`;
  throw failure("failed-precondition", `${reason}; free some space`);
}

/**
 * Copies Docker's directory, and returns the path of the copy. No container may be using the volume.
 * The copy has no effect until it is activated, so the containers may start again at any time.
 */
export async function stageCopy(copy: VolumePaths & { readonly idleMs: number }): Promise<string> {
  const staged = choosePath(copy, copyingPrefix);
  try {
    if (copy.remap === undefined || copy.keepsOwners)
      await copyTree(copy.docker, staged, copy.idleMs);
    else await copyUnshifted(copy.docker, staged, copy.remap, copy.idleMs);
    await withDeadline(`flushing ${staged}`, treeTimeoutMs, syncFileSystem(staged));
  } catch (error) {
    // The group needs the space to start. The next attempt removes what remains.
    await Promise.allSettled([withDeadline(staged, requestTimeoutMs, removeTree(staged))]);
    throw error;
  }
  return staged;
}

/** Replaces the link with a staged copy, and leaves the original. Fails for a cancelled copy. */
export async function activateCopy(copy: VolumePaths & { readonly staged: string }): Promise<void> {
  const copied = join(dirname(copy.shoal), copiedName);
  await rename(copy.staged, copied);
  await syncDirectory(dirname(copied));
  await activate(copy, copied);
}

/**
 * Makes it safe to start the containers. Afterward, `_data` has the valid data, and a delayed request
 * cannot activate a copy that lacks their writes.
 */
export async function cancelCopy(paths: VolumePaths): Promise<void> {
  if (!(await isLinked(paths))) return void (await moveVolume(paths));
  const directory = dirname(paths.shoal);
  for (const name of await readdir(directory)) {
    // While the link exists, Docker's directory is the valid one, and any copy may be stale.
    if (name !== copiedName && !name.startsWith(copyingPrefix)) continue;
    await rename(join(directory, name), choosePath(paths, cancelledPrefix)).catch(nullIfMissing);
  }
  await syncDirectory(directory);
}

function choosePath({ shoal }: VolumePaths, prefix: string): string {
  return join(dirname(shoal), `${prefix}${randomBytes(4).toString("hex")}`);
}

async function activate(paths: VolumePaths, staged: string): Promise<"done"> {
  if (await isLinked(paths)) await unlink(paths.shoal);
  // The rename fails if `_data` is a directory with content, so it cannot overwrite data.
  await rename(staged, paths.shoal);
  await syncDirectory(dirname(paths.shoal));
  return "done";
}

async function isLinked({ docker, shoal }: VolumePaths): Promise<boolean> {
  const stats = await lstat(shoal).catch(nullIfMissing);
  return stats?.isSymbolicLink() === true && (await readlink(shoal)) === docker;
}

async function isExternal(path: string): Promise<boolean> {
  const stats = await Promise.all([lstat(path), lstat(dirname(path))]);
  if (stats.some((entry) => entry.isSymbolicLink())) return true;
  return (await mountsBelow(dirname(path))).length > 0;
}

async function exists(path: string): Promise<boolean> {
  return (await lstat(path).catch(nullIfMissing)) !== null;
}

function nullIfMissing(error: NodeJS.ErrnoException): null {
  if (error.code === "ENOENT") return null;
  throw error;
}
