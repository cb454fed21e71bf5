/** Device nodes of this machine, with their numbers and owners. */
import type { Stats } from "node:fs";
import { lstat, readdir, realpath } from "node:fs/promises";
import type { HostDevice } from "../../engine/containers/records.ts";

/** Names below /dev that are no devices of the machine but a container's own: terminals, shared memory, queues. */
const passedOver = new Set([
  "pts",
  "shm",
  "fd",
  "mqueue",
  "console",
  ".lxc",
  ".lxd-mounts",
  ".udev",
]);

/** The device at `path`, or all below it, called by the path that was asked for. */
export async function devicesAt(path: string): Promise<readonly HostDevice[]> {
  const real = await realpath(path);
  const stats = await lstat(real);
  return stats.isDirectory() ? await devicesBelow(real, path) : deviceOf(path, stats);
}

async function devicesBelow(directory: string, calledAs: string): Promise<readonly HostDevice[]> {
  const names = (await readdir(directory)).filter((name) => !passedOver.has(name)).toSorted();
  const found = await Promise.all(
    names.map(async (name) => {
      const [path, called] = [`${directory}/${name}`, `${calledAs}/${name}`];
      // One that is unplugged in between is none.
      const stats = await lstat(path).catch(() => null);
      if (stats === null) return [];
      return stats.isDirectory() ? await devicesBelow(path, called) : deviceOf(called, stats);
    }),
  );
  return found.flat();
}

function deviceOf(path: string, stats: Stats): readonly HostDevice[] {
  const kind = stats.isCharacterDevice() ? "c" : stats.isBlockDevice() ? "b" : null;
  if (kind === null) return [];
  const { uid, gid } = stats;
  return [{ path, kind, ...numbersOf(stats.rdev), mode: stats.mode & 0o7777, uid, gid }];
}

/** The kernel's coding of 12 and 20 bits in 32 (linux/kdev_t.h, new_encode_dev). */
export function numbersOf(device: number): { readonly major: number; readonly minor: number } {
  return { major: (device >>> 8) & 0xfff, minor: (device & 0xff) | ((device >>> 12) & 0xfff00) };
}
