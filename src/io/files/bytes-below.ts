/**
 * Computes the size of a directory as Docker does, by adding the lengths of its files and counting
 * hard links once.
 */
import { lstat, type Stats } from "node:fs";
import { readdir } from "node:fs/promises";

/** The number of files to stat concurrently. Other work can use the thread pool between batches. */
const batchFilesMax = 256;
/** The number of directories to read concurrently. */
const batchDirectoriesMax = 16;

/**
 * Returns the total size of the files below `root`. Symlinks are not followed, and files that are
 * removed during the walk are ignored.
 */
export async function directorySize(root: string): Promise<number> {
  const pending = [root];
  const seenInodes = new Set<string>();
  let bytes = 0;
  while (pending.length > 0) {
    const files: string[] = [];
    const reads = pending.splice(-batchDirectoriesMax).map(async (directory) => {
      for (const entry of await readdir(directory, { withFileTypes: true }).catch(() => [])) {
        if (entry.isDirectory()) pending.push(`${directory}/${entry.name}`);
        else if (entry.isFile()) files.push(`${directory}/${entry.name}`);
      }
    });
    await Promise.all(reads);
    for (let offset = 0; offset < files.length; offset += batchFilesMax) {
      for (const { dev, ino, nlink, size } of await statAll(
        files.slice(offset, offset + batchFilesMax),
      )) {
        // Count a file with several hard links only once.
        if (nlink > 1 && seenInodes.has(`${dev} ${ino}`)) continue;
        if (nlink > 1) seenInodes.add(`${dev} ${ino}`);
        bytes += size;
      }
    }
  }
  return bytes;
}

/** Stats the files with callbacks, which takes a third of the time of one promise per file. */
function statAll(paths: readonly string[]): Promise<readonly Stats[]> {
  return new Promise((resolve) => {
    const found: Stats[] = [];
    let remaining = paths.length;
    for (const path of paths) {
      lstat(path, (error, stats) => {
        if (error === null) found.push(stats);
        if (--remaining === 0) resolve(found);
      });
    }
  });
}
