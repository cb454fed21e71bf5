/** Lists the host's device nodes with their numbers and owners. */
import type { Stats } from "node:fs";
import { lstat, readdir, realpath } from "node:fs/promises";
import type { HostDevice } from "../../engine/containers/records.ts";

/**
 * The entries of /dev that are skipped because each container has its own, such as terminals,
 * shared memory and message queues.
 */
const skippedNames = new Set([
  "pts",
  "shm",
  "fd",
  "mqueue",
  "console",
  ".lxc",
  ".lxd-mounts",
  ".udev",
]);

/**
 * Returns the device at `path`, or all devices below it. The returned paths are based on `path`,
 * even if it is a symlink.
 */
export async function devicesAt(path: string): Promise<readonly HostDevice[]> {
  const real = await realpath(path);
  const stats = await lstat(real);
  return stats.isDirectory() ? await devicesBelow(real, path) : toHostDevice(path, stats);
}

async function devicesBelow(
  directory: string,
  reportedDirectory: string,
): Promise<readonly HostDevice[]> {
  const names = (await readdir(directory)).filter((name) => !skippedNames.has(name)).toSorted();
  const found = await Promise.all(
    names.map(async (name) => {
      const [path, reportedPath] = [`${directory}/${name}`, `${reportedDirectory}/${name}`];
      // Skip a device that was unplugged in the meantime.
      const stats = await lstat(path).catch(() => null);
      if (stats === null) return [];
      return stats.isDirectory()
        ? await devicesBelow(path, reportedPath)
        : toHostDevice(reportedPath, stats);
    }),
  );
  return found.flat();
}

function toHostDevice(path: string, stats: Stats): readonly HostDevice[] {
  const kind = stats.isCharacterDevice() ? "c" : stats.isBlockDevice() ? "b" : null;
  if (kind === null) return [];
  const { uid, gid } = stats;
  return [{ path, kind, ...decodeDeviceNumber(stats.rdev), mode: stats.mode & 0o7777, uid, gid }];
}

/**
 * Decodes a device number into its 12-bit major and 20-bit minor parts (linux/kdev_t.h,
 * new_encode_dev).
 */
export function decodeDeviceNumber(device: number): {
  readonly major: number;
  readonly minor: number;
} {
  return { major: (device >>> 8) & 0xfff, minor: (device & 0xff) | ((device >>> 12) & 0xfff00) };
}
