/**
 * Keeps preallocated files in the data root, so that a record can be replaced atomically on a disk
 * that has no free block or inode. Removing an image, a network or a container's run all replace
 * a record. The replaced file becomes a spare file in turn, so no space is released that another
 * process could take.
 */
import { link, lstat, open, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { after, type Clock } from "../../lib/clock.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";
import { syncDirectory } from "./atomic-files.ts";
import { makeDirectories } from "./make-directories.ts";
import { pathExists } from "./own-files.ts";

const directoryName = ".spare-files";
/** The sizes of the spare files. The largest holds the names of several thousand images. */
const spareSizes = [...Array<number>(12).fill(16), 128, 128, 1024].map((size) => size * 1024);
/** The interval at which missing or shrunken spare files are allocated again. */
const refillIntervalMs = 5 * 60_000;
/** Serializes all uses of spare files in this process. */
const queue = new SerialQueue();

/** Allocates the spare files now and periodically. Returns a function that stops this. */
export async function keepSpareFiles(dataRoot: string, clock: Clock): Promise<() => void> {
  let cancel = (): void => {};
  const refill = async (): Promise<void> => {
    cancel = clock.wakeAt(after(clock.now(), refillIntervalMs), () => void refill());
    // A disk that is full or read-only is reported elsewhere, and the next refill tries again.
    await queue.run(() => allocateSpareFiles(dataRoot)).catch(() => {});
  };
  await refill();
  return () => cancel();
}

async function allocateSpareFiles(dataRoot: string): Promise<void> {
  const directory = join(dataRoot, directoryName);
  await makeDirectories(directory, 0o700);
  for (const [index, size] of spareSizes.entries()) {
    const path = join(directory, String(index));
    if ((await usableSize(path)) >= size) continue;
    // The content does not matter, so it need not be synced.
    const temporary = join(directory, "new");
    try {
      await writeFile(temporary, Buffer.alloc(size, " "), { mode: 0o600 });
      await rename(temporary, path);
    } finally {
      await rm(temporary, { force: true });
    }
  }
}

/**
 * Replaces the existing JSON file `path` atomically and durably without allocating space. The text
 * is padded with spaces. Returns false if the file does not exist or no spare file is large enough.
 */
export function replaceUsingSpareFile(path: string, json: string): Promise<boolean> {
  return queue.run(async () => {
    if (!(await pathExists(path))) return false;
    const spare = await findSpareFile(path, Buffer.byteLength(json));
    if (spare === null) return false;
    const content = Buffer.alloc(spare.size, " ");
    content.write(json);
    const file = await open(spare.path, "r+");
    try {
      await file.writeFile(content);
      await file.sync();
    } finally {
      await file.close();
    }
    const temporary = `${path}.tmp-${process.pid}`;
    await rename(spare.path, temporary);
    // Some file systems count a hard link as an inode. The next refill then replaces this spare file.
    await link(path, spare.path).catch(() => {});
    await rename(temporary, path);
    await syncDirectory(dirname(path));
    return true;
  });
}

/** Returns the smallest spare file of at least `bytes` bytes in the data root that contains `path`. */
async function findSpareFile(
  path: string,
  bytes: number,
): Promise<{ readonly path: string; readonly size: number } | null> {
  let root = dirname(path);
  while (!(await pathExists(join(root, directoryName)))) {
    if (root === dirname(root)) return null;
    root = dirname(root);
  }
  const candidates = [];
  for (const index of spareSizes.keys()) {
    const sparePath = join(root, directoryName, String(index));
    candidates.push({ path: sparePath, size: await usableSize(sparePath) });
  }
  return candidates.filter(({ size }) => size >= bytes).sort((a, b) => a.size - b.size)[0] ?? null;
}

/**
 * Returns the size of a spare file, or 0 if it cannot be used. After a crash, a file with a second
 * link may still be a current record.
 */
async function usableSize(path: string): Promise<number> {
  const stats = await lstat(path).catch(() => null);
  return stats?.isFile() && stats.nlink === 1 ? stats.size : 0;
}
