/**
 * Resolves paths in an untrusted directory tree. Symlinks are followed as if the tree were the
 * root, so they cannot escape it.
 */
import { lstat, readlink } from "node:fs/promises";
import { join } from "node:path";

/** The maximum number of symlinks in one path, the same as in the kernel. */
const linksMax = 40;

/** The calls that resolve a path. Pass a `PathView` for a tree that may contain users' mounts. */
interface LinkReader {
  lstat(path: string): Promise<{ isSymbolicLink(): boolean }>;
  readlink(path: string): Promise<string>;
}
const direct: LinkReader = { lstat, readlink };

/** Resolves `path` below `root` to a path without symlinks. Returns null if it does not exist. */
export async function resolveWithin(
  root: string,
  path: string,
  reader: LinkReader = direct,
): Promise<string | null> {
  const { resolved, exists } = await followWithin(root, path, reader);
  return exists ? resolved : null;
}

export interface FollowedPath {
  /** The host path. It contains no symlink, unless `isLoop` is set. */
  readonly resolved: string;
  readonly exists: boolean;
  /** True if the path has too many symlinks. The kernel could follow the rest out of the tree. */
  readonly isLoop: boolean;
}

/** Resolves the symlinks in `path` below `root`. A missing part counts as an empty directory. */
export async function followWithin(
  root: string,
  path: string,
  reader: LinkReader = direct,
): Promise<FollowedPath> {
  const remaining = splitPath(path);
  let resolvedParts: string[] = [];
  const missingParts: string[] = [];
  let links = 0;
  for (let part = remaining.shift(); part !== undefined; part = remaining.shift()) {
    if (part === "..") {
      if (missingParts.pop() === undefined) resolvedParts.pop();
      continue;
    }
    const next = join(root, ...resolvedParts, part);
    const stats = missingParts.length > 0 ? null : await reader.lstat(next).catch(nullIfMissing);
    if (stats?.isSymbolicLink() !== true) {
      (stats === null ? missingParts : resolvedParts).push(part);
      continue;
    }
    if (++links > linksMax) {
      const resolved = join(root, join("/", ...resolvedParts, part, ...remaining));
      return { resolved, exists: false, isLoop: true };
    }
    const target = await reader.readlink(next);
    if (target.startsWith("/")) resolvedParts = [];
    remaining.unshift(...splitPath(target));
  }
  const resolved = join(root, ...resolvedParts, ...missingParts);
  return { resolved, exists: missingParts.length === 0, isLoop: false };
}

function nullIfMissing(error: NodeJS.ErrnoException): null {
  if (error.code === "ENOENT" || error.code === "ENOTDIR") return null;
  throw error;
}

function splitPath(path: string): string[] {
  return path.split("/").filter((part) => part !== "" && part !== ".");
}
