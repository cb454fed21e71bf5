/** Lists the host's device nodes with their numbers and owners. */
import { constants } from "node:fs";
import type { HostDevice } from "../../engine/containers/records.ts";
import { nullUnlessBlocked, type PathStats, PathView } from "../user-paths/user-paths.ts";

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
  const view = await PathView.open(path);
  const real = await view.resolve(path);
  const stats = await view.lstat(real);
  return stats.isDirectory() ? await devicesBelow(view, real, path) : toHostDevice(path, stats);
}

async function devicesBelow(
  view: PathView,
  directory: string,
  reportedDirectory: string,
): Promise<readonly HostDevice[]> {
  const entries = (await view.call("readdir", directory)) as string[];
  const names = entries.filter((name) => !skippedNames.has(name)).toSorted();
  const found = await Promise.all(
    names.map(async (name) => {
      const [path, reportedPath] = [`${directory}/${name}`, `${reportedDirectory}/${name}`];
      // Skip a device that was unplugged in the meantime.
      const stats = await view.lstat(path).catch(nullUnlessBlocked);
      if (stats === null) return [];
      return stats.isDirectory()
        ? await devicesBelow(view, path, reportedPath)
        : toHostDevice(reportedPath, stats);
    }),
  );
  return found.flat();
}

function toHostDevice(path: string, stats: PathStats): readonly HostDevice[] {
  const type = stats.mode & constants.S_IFMT;
  const kind = type === constants.S_IFCHR ? "c" : type === constants.S_IFBLK ? "b" : null;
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
