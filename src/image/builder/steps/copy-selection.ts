/** Reads the files of a source that `--exclude` and `--parents` select, and computes their cache key. */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { lstat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { packArchive } from "../../../io/native/archives.ts";
import { computeArchiveDigest, serializeEntry } from "../../../io/tar/tar-entries.ts";
import { tarEnd } from "../../../io/tar/tar-entry.ts";
import { fileEntry } from "../../../io/tar/tar-files.ts";
import { readTar } from "../../../io/tar/tar-reader.ts";
import { sortedInSlices } from "../../../lib/sliced-sort.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import { createIgnoreMatcher } from "../../../specs/dockerfile/ignore.ts";
import { isPathPattern } from "../../../specs/dockerfile/path-match.ts";
import type { NativeCore } from "../../../wire/native-core.ts";
import type { CopySource } from "./copy-sources.ts";

type Bytes = AsyncIterable<Uint8Array>;
/** The paths are relative to the source. */
type Selector = (path: string) => boolean;

/** Returns a key for each source, from its contents and metadata but not its times. */
export async function computeSourceKeys(
  native: NativeCore,
  sources: readonly CopySource[],
  exclude: readonly string[],
  signal: AbortSignal,
): Promise<readonly string[]> {
  const keys: string[] = [];
  const slices = new TimeSlices(signal);
  for (const source of sources) {
    if (slices.isExpired()) await slices.next();
    const key =
      (await keyFromDigests(source, createSelector(source, exclude), slices)) ??
      (await computeArchiveDigest(await readSource(native, source, exclude), source.keepsOwner));
    const { isDirectory, name, unpacks = false, pattern = "" } = source;
    keys.push(JSON.stringify([isDirectory ? pattern : name, isDirectory, unpacks, key]));
    if (source.isRepository) keys.push("repository");
  }
  return keys;
}

/**
 * Returns an archive of the selected files. `onParent` is called before a directory that is not
 * selected itself, but contains a file that is.
 */
export async function readSource(
  native: NativeCore,
  source: CopySource,
  exclude: readonly string[],
  onParent: (path: string) => Promise<void> = async () => {},
): Promise<Bytes> {
  const { root, path, name, isDirectory } = source;
  const pack = async (part: { readonly path: string; readonly name: string }) => {
    const fields = { layers: [root], upper: null, compression: "none", part } as const;
    return (await packArchive(native, "export", fields)).archive;
  };
  const selector = createSelector(source, exclude);
  if (selector === null) return await pack({ path, name: isDirectory ? "" : name });
  const start = await findStart(source);
  const archive = await pack({ path: join(path, start), name: start });
  return select(archive, join(root, path), selector, onParent);
}

/** Returns the path of an entry without `./` and a final slash. */
export function toRelative(entryPath: string): string {
  return entryPath.replace(/^\.?\/|^\.$/, "").replace(/\/$/, "");
}

/** Returns null if all is selected. As in BuildKit, the patterns apply only inside of a directory. */
function createSelector(source: CopySource, exclude: readonly string[]): Selector | null {
  const { isDirectory, pattern } = source;
  if (!isDirectory || (pattern === undefined && exclude.length === 0)) return null;
  const isIncluded = pattern === undefined ? () => true : createIgnoreMatcher([pattern]);
  const isExcluded = createIgnoreMatcher(exclude);
  return (path) => isIncluded(path) && !isExcluded(path);
}

/** Returns the deepest path that contains all matches of the pattern, so that no more is read. */
async function findStart({ root, path, pattern = "" }: CopySource): Promise<string> {
  let start = "";
  for (const name of pattern.split("/")) {
    if (name === "" || isPathPattern(name)) break;
    const stats = await lstat(join(root, path, start, name)).catch(() => null);
    if (stats === null) break;
    start = join(start, name);
    if (!stats.isDirectory()) break;
  }
  return start;
}

async function* select(
  archive: Bytes,
  directory: string,
  isSelected: Selector,
  onParent: (path: string) => Promise<void>,
): Bytes {
  // A directory precedes its contents, so those that have been written form a path.
  let written = "";
  /** For each skipped file that has selected hard links, the one that has its content instead. */
  const substitutes = new Map<string, string>();
  for await (const entry of readTar(archive)) {
    const path = toRelative(entry.path);
    if (path === "" || !isSelected(path)) continue;
    const missing: string[] = [];
    for (let parent = dirname(path); parent !== "."; parent = dirname(parent)) {
      if (written.startsWith(`${parent}/`)) break;
      missing.unshift(parent);
    }
    for (const parent of missing) {
      await onParent(parent);
      yield* await readEntry(directory, parent, "");
    }
    written = entry.kind === "5" ? `${path}/` : path;
    const linked = toRelative(entry.linkTarget);
    if (entry.kind !== "1" || isSelected(linked)) yield* serializeEntry(entry);
    else {
      yield* await readEntry(directory, path, substitutes.get(linked) ?? "");
      if (!substitutes.has(linked)) substitutes.set(linked, path);
    }
  }
  yield tarEnd();
}

/** Packs one directory or regular file. No part of `path` is a symbolic link. */
async function readEntry(directory: string, path: string, link: string): Promise<Bytes> {
  const { mode, uid, gid, size, mtimeMs } = await lstat(join(directory, path));
  const content = () => createReadStream(join(directory, path));
  const metadata = { mode, uid, gid, sizeBytes: size, modifiedMs: mtimeMs };
  return fileEntry({ ...metadata, path, link, device: [0, 0], content });
}

/** Computes the key without reading the files. Returns null if their digests are not available. */
async function keyFromDigests(
  { digests, path, isDirectory }: CopySource,
  isSelected: Selector | null,
  slices: TimeSlices,
): Promise<string | null> {
  if (digests === null) return null;
  const relativePath = path.slice(1);
  if (!isDirectory) return digests.get(relativePath) ?? null;
  const prefix = relativePath === "" ? "" : `${relativePath}/`;
  const paths = new Set<string>();
  for (const name of digests.keys()) {
    if (!name.startsWith(prefix)) continue;
    if (slices.isExpired()) await slices.next();
    const subpath = name.slice(prefix.length);
    if (isSelected?.(subpath) === false) continue;
    for (let one = subpath; one !== "." && !paths.has(one); one = dirname(one)) paths.add(one);
  }
  const hash = createHash("sha256");
  for (const subpath of await sortedInSlices([...paths], slices)) {
    if (slices.isExpired()) await slices.next();
    hash.update(`${subpath}\0${digests.get(prefix + subpath)}\0`);
  }
  return hash.digest("hex");
}
