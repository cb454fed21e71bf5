/**
 * Copies the files of COPY and ADD into a root filesystem, applying the requested owners and modes.
 */

import { createHash } from "node:crypto";
import { chmod, chown, lstat, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { followWithin, resolveWithin } from "../../../io/files/link-free-path.ts";
import { packArchive, unpackStream } from "../../../io/native/archives.ts";
import { computeArchiveDigest, rewriteArchive } from "../../../io/tar/tar-entries.ts";
import { failure } from "../../../lib/errors.ts";
import { sortedInSlices } from "../../../lib/sliced-sort.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import { resolvePath } from "../../../specs/dockerfile/configure.ts";
import type { ModeChange } from "../../../specs/dockerfile/file-mode.ts";
import { createIgnoreMatcher } from "../../../specs/dockerfile/ignore.ts";
import type { NativeCore } from "../../../wire/native-core.ts";
import type { CopySource } from "./copy-sources.ts";

export interface Owner {
  readonly uid: number;
  readonly gid: number;
}
export interface CopyStep {
  readonly sources: readonly CopySource[];
  /** The absolute destination path. A trailing slash denotes a directory. */
  readonly target: string;
  /** The `--chown` owner. If null, files are owned by root unless the source keeps its owners. */
  readonly owner: Owner | null;
  readonly mode: ModeChange | null;
  readonly keepsParents: boolean;
  readonly exclude: readonly string[];
}

/** Resolves the target to an absolute path, preserving a trailing slash. */
export function resolveTarget(directory: string, target: string): string {
  const path = resolvePath(directory, target);
  return /(^|\/)\.?$/.test(target) && path !== "/" ? `${path}/` : path;
}

/**
 * Returns a cache key for each source, based on its contents and metadata but not its timestamps.
 */
export async function computeSourceKeys(
  native: NativeCore,
  step: CopyStep,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const isIgnored = createIgnoreMatcher(step.exclude);
  const keys: string[] = [];
  const slices = new TimeSlices(signal);
  for (const source of step.sources) {
    if (slices.isExpired()) await slices.next();
    const isIncluded = (path: string) => !isIgnored(path);
    const key =
      (await keyFromDigests(source, isIncluded, slices)) ??
      (await computeArchiveDigest(
        await archiveSource(native, source),
        source.keepsOwner,
        isIncluded,
      ));
    keys.push(`${source.isDirectory ? "" : source.name} ${key}`);
  }
  return keys;
}

/**
 * Computes the key from precomputed digests without reading the files. Returns null if the digests
 * are not available.
 */
async function keyFromDigests(
  { digests, path, isDirectory }: CopySource,
  isIncluded: (path: string) => boolean,
  slices: TimeSlices,
): Promise<string | null> {
  if (digests === null) return null;
  const relativePath = path.slice(1);
  if (!isDirectory) return digests.get(relativePath) ?? null;
  const prefix = relativePath === "" ? "" : `${relativePath}/`;
  const lines: string[] = [];
  for (const [name, digest] of digests) {
    if (!name.startsWith(prefix)) continue;
    if (slices.isExpired()) await slices.next();
    const subpath = name.slice(prefix.length);
    if (isIncluded(subpath)) lines.push(`${subpath} ${digest}\n`);
  }
  const hash = createHash("sha256");
  for (const line of await sortedInSlices(lines, slices)) {
    if (slices.isExpired()) await slices.next();
    hash.update(line);
  }
  return hash.digest("hex");
}

/** Copies the sources into a mounted root filesystem. */
export async function copyInto(
  native: NativeCore,
  root: string,
  step: CopyStep,
  signal: AbortSignal,
): Promise<void> {
  const { sources, target, keepsParents } = step;
  const isDirectory = target.endsWith("/") || keepsParents;
  const owner = step.owner ?? { uid: 0, gid: 0 };
  const isIgnored = createIgnoreMatcher(step.exclude);
  for (const source of sources) {
    signal.throwIfAborted();
    const base = keepsParents ? join(target, source.parent) : target;
    const destination = source.isDirectory
      ? { directory: keepsParents ? join(base, source.name) : base, name: "" }
      : await resolveFileDestination(root, base, isDirectory, source.name);
    const directory = await ensureDirectory(root, destination.directory, owner);
    const archive = await archiveSource(native, { ...source, name: destination.name });
    const rewrittenArchive = rewriteArchive(archive, ({ path, kind: tarType, mode, uid, gid }) => {
      signal.throwIfAborted();
      if (isIgnored(path)) return null;
      if (source.isUnpacked) return { uid, gid, mode };
      const fileOwner = step.owner ?? (source.keepsOwner ? { uid, gid } : owner);
      return {
        ...fileOwner,
        mode: tarType === "2" ? mode : (step.mode?.(mode, tarType === "5") ?? mode),
      };
    });
    const into = directory.slice(root.length) || "/";
    const location = { destination: root, into };
    await unpackStream(
      native,
      { digest: null, diffId: null, devices: "make", ...location },
      rewrittenArchive,
    );
  }
}

/**
 * Returns the destination of a file: inside the target if that is a directory, otherwise the target
 * path itself.
 */
async function resolveFileDestination(
  root: string,
  target: string,
  isDirectory: boolean,
  name: string,
) {
  const resolved = await resolveWithin(root, target);
  const isExistingDirectory = resolved !== null && (await lstat(resolved)).isDirectory();
  if (isDirectory || isExistingDirectory) return { directory: target, name };
  // If the target is a symlink, write to the file that it points to.
  const path = resolved === null ? target : resolved.slice(root.length);
  const slashIndex = path.lastIndexOf("/");
  return { directory: path.slice(0, slashIndex) || "/", name: path.slice(slashIndex + 1) };
}

/**
 * Creates the directory `path` and any missing parents under the root. Returns its host path with
 * symlinks resolved. A dangling symlink gets its target.
 */
export async function ensureDirectory(root: string, path: string, owner: Owner): Promise<string> {
  const result = await tryCreateDirectory(root, path, owner);
  if ("directory" in result) return result.directory;
  throw failure("invalid", `cannot copy to non-directory: ${result.obstacle}`);
}

/** Like `ensureDirectory`, but returns the path of a file that is in the way. */
export async function tryCreateDirectory(
  root: string,
  path: string,
  owner: Owner,
): Promise<{ readonly directory: string } | { readonly obstacle: string }> {
  const { resolved } = await followWithin(root, path);
  let directory = root;
  for (const part of resolved.slice(root.length).split("/").filter(Boolean)) {
    directory = join(directory, part);
    const stats = await lstat(directory).catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return null;
      throw error;
    });
    if (stats?.isDirectory()) continue;
    // A symlink that remains here is not followed, because it could lead out of the root.
    if (stats !== null) return { obstacle: directory.slice(root.length) };
    await mkdir(directory);
    await chmod(directory, 0o755);
    await chown(directory, owner.uid, owner.gid);
  }
  return { directory };
}

async function archiveSource(
  native: NativeCore,
  { root, path, name, isDirectory }: CopySource,
): Promise<AsyncIterable<Uint8Array>> {
  const { archive } = await packArchive(native, "export", {
    layers: [root],
    upper: null,
    compression: "none",
    part: { path, name: isDirectory ? "" : name },
  });
  return archive;
}
