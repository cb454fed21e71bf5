/** Computes the output of `docker diff` from the entries of a container's layer and the layers below it. */
import type { Stats } from "node:fs";
import { lstat, readdir } from "node:fs/promises";
import { posix } from "node:path";
import type { FileChange } from "../../../backend/containers.ts";

const whiteoutPrefix = ".wh.";
/** Marks a directory that was removed and recreated, and therefore hides its former contents. */
const opaqueMarker = ".wh..wh..opq";

export interface LayerEntry {
  readonly path: string;
  readonly isDirectory: boolean;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
}

/**
 * Returns the changes in a layer, sorted by path. In `entries`, each directory must precede its
 * contents.
 */
export async function computeChanges(
  entries: readonly LayerEntry[],
  layers: readonly string[],
  ignored: ReadonlySet<string>,
): Promise<readonly FileChange[]> {
  const changes: FileChange[] = [];
  const parents = new Set<string>();
  const add = (path: string, kind: FileChange["kind"]): void => {
    parents.add(posix.dirname(path));
    changes.push({ path, kind });
  };
  for (const path of await hiddenPaths(entries, layers)) add(path, "deleted");
  // In reverse order, a directory is visited after everything in it.
  for (const entry of entries.toReversed()) {
    const { path } = entry;
    const name = posix.basename(path);
    if (path === "/" || name === opaqueMarker || ignored.has(path)) continue;
    if (name.startsWith(whiteoutPrefix)) {
      add(posix.join(posix.dirname(path), name.slice(whiteoutPrefix.length)), "deleted");
      continue;
    }
    const lowerStats = await statInLayers(layers, path);
    if (lowerStats === null) add(path, "added");
    else if (parents.has(path) || !isSameDirectory(entry, lowerStats)) add(path, "modified");
  }
  return changes.sort((a, b) => (a.path < b.path ? -1 : 1));
}

/** Returns the files of the lower layers that opaque directories hide. They have no whiteouts of their own. */
async function hiddenPaths(
  entries: readonly LayerEntry[],
  layers: readonly string[],
): Promise<readonly string[]> {
  const present = new Set(entries.map(({ path }) => path));
  const replaced = new Set<string>();
  const hidden: string[] = [];
  for (const { path, isDirectory } of entries) {
    if (!isDirectory) continue;
    if (!present.has(posix.join(path, opaqueMarker)) && !replaced.has(posix.dirname(path)))
      continue;
    if ((await statInLayers(layers, path))?.isDirectory() !== true) continue;
    replaced.add(path);
    for (const name of await listInLayers(layers, path)) {
      const child = posix.join(path, name);
      if (!present.has(child) && (await statInLayers(layers, child)) !== null) hidden.push(child);
    }
  }
  return hidden;
}

async function listInLayers(layers: readonly string[], path: string): Promise<ReadonlySet<string>> {
  const names = new Set<string>();
  for (const layer of layers) {
    const status = await statInLayer(layer, path);
    if (status === null || status === "removed" || !status.isDirectory()) continue;
    for (const name of await readdir(`${layer}${path}`)) names.add(name);
  }
  return names;
}

function isSameDirectory({ isDirectory, mode, uid, gid }: LayerEntry, lowerStats: Stats): boolean {
  const permissions = 0o7777;
  const hasSameMode = (mode & permissions) === (lowerStats.mode & permissions);
  return (
    isDirectory &&
    lowerStats.isDirectory() &&
    hasSameMode &&
    uid === lowerStats.uid &&
    gid === lowerStats.gid
  );
}

/** Returns the status of a file in the topmost layer that has it, or null if it does not exist. */
async function statInLayers(layers: readonly string[], path: string): Promise<Stats | null> {
  for (const layer of layers.toReversed()) {
    const found = await statInLayer(layer, path);
    if (found !== null) return found === "removed" ? null : found;
  }
  return null;
}

/** Returns null if the layer has no entry for the path. Symbolic links are not followed. */
async function statInLayer(layer: string, path: string): Promise<Stats | "removed" | null> {
  const parts = path.split("/").slice(1);
  let current = layer;
  let lastStats: Stats | null = null;
  for (const [index, part] of parts.entries()) {
    current = `${current}/${part}`;
    const found = await lstat(current).catch(() => null);
    if (found === null) return null;
    if (found.isCharacterDevice() && found.rdev === 0) return "removed";
    if (index < parts.length - 1 && !found.isDirectory()) return "removed";
    lastStats = found;
  }
  return lastStats;
}
