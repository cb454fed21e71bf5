/** Adds up the disk blocks below a directory. It blocks, so it runs on a thread of its own. */
import { type Dir, lstatSync, opendirSync, type Stats } from "node:fs";

export interface WalkRequest {
  readonly root: string;
  /**
   * The paths to measure, relative to the root. A file counts for the nearest of them, and for none
   * if it is below none. A path also covers its siblings with a suffix, such as `a.log.1` for `a.log`,
   * if it ends in `.log`.
   */
  readonly paths: readonly string[];
  /** The relative paths that are never touched, because a file server that is gone would block the call. */
  readonly skipped: readonly string[];
  readonly durationMsMax: number;
}
export interface WalkResult {
  /** The size of each requested path, in the same order. */
  readonly bytes: readonly number[];
  readonly inodes: readonly number[];
  readonly isComplete: boolean;
}

const blockBytes = 512;
/** Limits the memory for recognizing hard links. Files beyond it count once for each name. */
const linkedFilesMax = 1_000_000;

/** Walks breadth first, so that a walk that runs out of time has seen the logs and the top of each volume. */
export function walkDirectory({ root, paths, skipped, durationMsMax }: WalkRequest): WalkResult {
  const deadline = performance.now() + durationMsMax;
  const indexes = new Map(paths.map((path, index) => [path, index]));
  const skippedPaths = new Set(skipped);
  const ancestors = new Set(paths.flatMap(listAncestors));
  const bytes = paths.map(() => 0);
  const inodes = paths.map(() => 0);
  const linkedFiles = new Set<number>();
  const { dev: device } = lstatSync(root);
  let level: { readonly prefix: string; readonly index?: number | undefined }[] = [{ prefix: "" }];
  while (level.length > 0) {
    const parents = level;
    level = [];
    for (const parent of parents) {
      for (const name of readNames(`${root}/${parent.prefix}`)) {
        if (performance.now() > deadline) return { bytes, inodes, isComplete: false };
        const path = parent.prefix + name;
        const index =
          indexes.get(path) ?? indexes.get(path.replace(/\.log\.[^/]*$/, ".log")) ?? parent.index;
        if ((index === undefined && !ancestors.has(path)) || skippedPaths.has(path)) continue;
        const stats = readStats(`${root}/${path}`);
        if (stats === null) continue;
        if (stats.isDirectory()) {
          if (stats.dev === device) level.push({ prefix: `${path}/`, index });
        } else if (stats.nlink > 1) {
          if (linkedFiles.has(stats.ino)) continue;
          if (linkedFiles.size < linkedFilesMax) linkedFiles.add(stats.ino);
        }
        if (index === undefined) continue;
        bytes[index] = (bytes[index] ?? 0) + stats.blocks * blockBytes;
        inodes[index] = (inodes[index] ?? 0) + 1;
      }
    }
  }
  return { bytes, inodes, isComplete: true };
}

function listAncestors(path: string): string[] {
  const parts = path.split("/");
  return parts.slice(1).map((_, index) => parts.slice(0, index + 1).join("/"));
}

function* readNames(path: string): Generator<string> {
  let directory: Dir | null = null;
  try {
    directory = opendirSync(path, { bufferSize: 256 });
    for (let entry = directory.readSync(); entry !== null; entry = directory.readSync()) {
      yield entry.name;
    }
  } catch {
    // Containers remove and replace their directories at any time.
  } finally {
    directory?.closeSync();
  }
}

function readStats(path: string): Stats | null {
  try {
    return lstatSync(path);
  } catch {
    return null;
  }
}
