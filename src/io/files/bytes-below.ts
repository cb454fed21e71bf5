/** The size of a directory as docker counts it: the lengths of its files, each once. */
import { lstat, type Stats } from "node:fs";
import { readdir } from "node:fs/promises";

/** Files that are examined at once. Other work gets its turn in the thread pool between batches. */
const batchFilesMax = 256;
/** Directories that are read at once. */
const batchDirectoriesMax = 16;

/** Follows no symbolic link. A file that is removed during the walk does not count. */
export async function bytesBelow(root: string): Promise<number> {
  const pending = [root];
  const linked = new Set<string>();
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
    for (let at = 0; at < files.length; at += batchFilesMax) {
      for (const { dev, ino, nlink, size } of await statAll(files.slice(at, at + batchFilesMax))) {
        // Hard links to one file use its space once.
        if (nlink > 1 && linked.has(`${dev} ${ino}`)) continue;
        if (nlink > 1) linked.add(`${dev} ${ino}`);
        bytes += size;
      }
    }
  }
  return bytes;
}

/** Uses callbacks, which take a third of the time that one promise for each file takes. */
function statAll(paths: readonly string[]): Promise<readonly Stats[]> {
  return new Promise((resolve) => {
    const found: Stats[] = [];
    let left = paths.length;
    for (const path of paths) {
      lstat(path, (error, stats) => {
        if (error === null) found.push(stats);
        if (--left === 0) resolve(found);
      });
    }
  });
}
