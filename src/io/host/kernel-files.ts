/** Reads the small files of /proc and of cgroups, which are in memory and never wait for a disk. */
import { closeSync, existsSync, openSync, readSync } from "node:fs";

const buffer = Buffer.allocUnsafeSlow(16 * 1024);
/** The files that `pollKernelFile` keeps open. */
const descriptors = new Map<string, number>();

/**
 * Returns a kernel file that one read returns whole, or an empty string if it cannot be read. It is
 * several times cheaper than `readFileSync`.
 */
export function readKernelFile(path: string): string {
  if (!existsSync(path)) return "";
  try {
    const descriptor = openSync(path, "r");
    try {
      return buffer.toString("latin1", 0, readSync(descriptor, buffer));
    } finally {
      closeSync(descriptor);
    }
  } catch {
    return "";
  }
}

/** Like `readKernelFile`, but keeps the file open. Use it only for a fixed set of paths. */
export function pollKernelFile(path: string): string {
  const known = descriptors.get(path);
  if (known === undefined && !existsSync(path)) return "";
  try {
    const descriptor = known ?? openSync(path, "r");
    descriptors.set(path, descriptor);
    return buffer.toString("latin1", 0, readSync(descriptor, buffer, 0, buffer.length, 0));
  } catch {
    const descriptor = descriptors.get(path);
    descriptors.delete(path);
    if (descriptor !== undefined) closeSync(descriptor);
    // The file of a removed cgroup fails, even if the cgroup has been created again.
    return readKernelFile(path);
  }
}

/** Returns the number in the line that starts with `name`, or 0. */
export function findCounter(text: string, name: string): number {
  return Number(new RegExp(`^${name}\\s+(\\d+)`, "m").exec(text)?.[1] ?? 0);
}
