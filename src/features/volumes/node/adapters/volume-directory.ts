/** Examines and seals the directory of a local volume. */
import { link, utimes } from "node:fs/promises";
import { dirname, join } from "node:path";
import { recordName, sealName } from "../../../../engine/adapters/containers/volume-store.ts";
import { setMarker, syncDirectory } from "../../../../io/files/atomic-files.ts";
import { isDiskFull } from "../../../../io/files/disk-full.ts";
import { mountsBelow } from "../../../../io/files/mount.ts";
import { pathExists } from "../../../../io/files/own-files.ts";
import {
  isEmptyDirectory,
  lstat,
  nullUnlessBlocked,
  stat,
} from "../../../../io/user-paths/user-paths.ts";
import { failure, type ShoalError } from "../../../../lib/errors.ts";
import type { Container } from "../../../../model/container.ts";
import type { Volume } from "../../../../model/volume.ts";

/** Returns true if the volume is, or was, the valid copy of a managed volume. */
export function isMarked({ copyId }: Volume): boolean {
  return typeof copyId === "string";
}

export function isPlainDirectory(volume: Volume): boolean {
  return Object.keys(volume.options).length === 0;
}

export async function setSealed(volume: Volume, isSealed: boolean): Promise<void> {
  const marker = join(dirname(volume.mountpoint), sealName);
  if ((await pathExists(marker)) === isSealed) return;
  await setMarker(marker, isSealed).catch(async (error: unknown) => {
    if (!isSealed || !isDiskFull(error)) throw error;
    // A volume must be able to leave a disk without inodes, and a hard link needs none.
    await link(join(dirname(marker), recordName), marker);
    // The time of the seal is shown as the age of the copy.
    await utimes(marker, new Date(), new Date());
    await syncDirectory(dirname(marker));
  });
}

export async function requireData({ mountpoint }: Volume): Promise<void> {
  const stats = await stat(mountpoint).catch(nullUnlessBlocked);
  if (stats?.isDirectory() !== true) throw problem(`${mountpoint} does not exist`);
}

/** Returns true if nothing is left of the content, not even a symlink to a disk that is not mounted. */
export async function hasVanished({ mountpoint }: Volume): Promise<boolean> {
  return await lstat(mountpoint).then(
    () => false,
    (error: NodeJS.ErrnoException) => error.code === "ENOENT",
  );
}

export async function isEmpty(volume: Volume): Promise<boolean> {
  if (!isPlainDirectory(volume)) return false;
  if (await hasVanished(volume)) return true;
  return (await isEmptyDirectory(volume.mountpoint).catch(nullUnlessBlocked)) ?? false;
}

export function refuseIfUsed(users: readonly Container[]): void {
  const standalone = users.find(({ host }) => host !== undefined);
  if (standalone !== undefined) {
    throw problem(`container ${standalone.name} uses the volume; stop that container`);
  }
  // The leader is usually stopping the task, and would replace a container that a user stops.
  if (users[0] !== undefined) throw problem(`task ${users[0].name} still uses the volume`);
}

export async function refuseIfMountedInside({ mountpoint }: Volume): Promise<void> {
  const [mount] = await mountsBelow(dirname(mountpoint), { followsLink: false });
  if (mount !== undefined) throw problem(`a file system is mounted at ${mount.point}`);
}

/** Rejects a volume whose data an operator has put elsewhere, because it cannot be renamed or copied as a whole. */
export async function refuseIfLinked(volume: Volume): Promise<void> {
  const { mountpoint } = volume;
  await refuseIfMountedInside(volume);
  for (const path of [dirname(mountpoint), mountpoint]) {
    const stats = await lstat(path).catch(() => null);
    if (stats?.isSymbolicLink() === true) throw problem(`${path} is a symbolic link`);
  }
}

export function otherVolumeText(name: string): string {
  return `the volume ${name} on this node is not the copy that the managers recorded`;
}

export function problem(text: string): ShoalError {
  return failure("failed-precondition", text);
}
