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

/**
 * Resolves the symlinks in the existing part of `path` below `root`, and appends the remainder
 * unchanged.
 */
export async function followWithin(
  root: string,
  path: string,
  reader: LinkReader = direct,
): Promise<{ readonly resolved: string; readonly exists: boolean }> {
  const remaining = splitPath(path);
  let resolvedParts: string[] = [];
  let links = 0;
  for (let part = remaining.shift(); part !== undefined; part = remaining.shift()) {
    if (part === "..") {
      resolvedParts.pop();
      continue;
    }
    const next = join(root, ...resolvedParts, part);
    const stats = await reader.lstat(next).catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT" || error.code === "ENOTDIR") return null;
      throw error;
    });
    if (stats === null || (stats.isSymbolicLink() && ++links > linksMax)) {
      return {
        resolved: join(root, join("/", ...resolvedParts, part, ...remaining)),
        exists: false,
      };
    }
    if (!stats.isSymbolicLink()) {
      resolvedParts.push(part);
      continue;
    }
    const target = await reader.readlink(next);
    if (target.startsWith("/")) resolvedParts = [];
    remaining.unshift(...splitPath(target));
  }
  return { resolved: join(root, ...resolvedParts), exists: true };
}

function splitPath(path: string): string[] {
  return path.split("/").filter((part) => part !== "" && part !== ".");
}
