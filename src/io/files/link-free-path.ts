/** Paths in a tree that others wrote: links are followed as if the tree were the root, so that none leads out of it. */
import { lstat, readlink } from "node:fs/promises";
import { join } from "node:path";

/** Links that one path may lead through, as in the kernel. */
const linksMax = 40;

/** The path, free of links, that `path` leads to below `root`; null when there is nothing. */
export async function resolveWithin(root: string, path: string): Promise<string | null> {
  const { resolved, exists } = await followWithin(root, path);
  return exists ? resolved : null;
}

/** Follows the links of `path` below `root` as far as it exists, and appends the rest. */
export async function followWithin(
  root: string,
  path: string,
): Promise<{ readonly resolved: string; readonly exists: boolean }> {
  const open = partsOf(path);
  let found: string[] = [];
  let links = 0;
  for (let part = open.shift(); part !== undefined; part = open.shift()) {
    if (part === "..") {
      found.pop();
      continue;
    }
    const next = join(root, ...found, part);
    const kind = await lstat(next).catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT" || error.code === "ENOTDIR") return null;
      throw error;
    });
    if (kind === null || (kind.isSymbolicLink() && ++links > linksMax)) {
      return { resolved: join(root, join("/", ...found, part, ...open)), exists: false };
    }
    if (!kind.isSymbolicLink()) {
      found.push(part);
      continue;
    }
    const target = await readlink(next);
    if (target.startsWith("/")) found = [];
    open.unshift(...partsOf(target));
  }
  return { resolved: join(root, ...found), exists: true };
}

function partsOf(path: string): string[] {
  return path.split("/").filter((part) => part !== "" && part !== ".");
}
