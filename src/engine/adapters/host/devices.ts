/** Lists the host's device nodes with their numbers and owners. */
import { constants } from "node:fs";
import { nullUnlessBlocked, type PathStats, PathView } from "../../../io/user-paths/user-paths.ts";
import { failure } from "../../../lib/errors.ts";
import type { HostDevice } from "../../containers/records.ts";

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

/** The maximum number of entries that are searched for devices below one directory. */
const deviceSearchEntriesMax = 50_000;

/**
 * Returns the device at `path`, or all devices below it. The returned paths are based on `path`,
 * even if it is a symlink.
 */
export async function devicesAt(
  path: string,
  entriesMax: number = deviceSearchEntriesMax,
): Promise<readonly HostDevice[]> {
  const view = await PathView.open(path);
  const real = await view.resolve(path);
  const stats = await view.lstat(real);
  if (!stats.isDirectory()) return toHostDevice(path, stats);
  const devices: HostDevice[] = [];
  let entries = 0;
  const search = async (suffix: string): Promise<void> => {
    const names = (await view.call("readdir", real + suffix)) as string[];
    entries += names.length;
    if (entries > entriesMax) {
      throw failure(
        "invalid",
        `searching ${path} for devices: it has more than ${entriesMax} entries; name a device or a smaller directory`,
      );
    }
    for (const name of names.filter((one) => !skippedNames.has(one)).toSorted()) {
      // Skip a device that was unplugged in the meantime.
      const entry = await view.lstat(`${real}${suffix}/${name}`).catch(nullUnlessBlocked);
      if (entry?.isDirectory()) await search(`${suffix}/${name}`);
      else if (entry !== null) devices.push(...toHostDevice(`${path}${suffix}/${name}`, entry));
    }
  };
  await search("");
  return devices;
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
