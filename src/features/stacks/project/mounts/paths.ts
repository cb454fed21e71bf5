/** Compares the paths of mounts, and derives names from them. */
import { createHash } from "node:crypto";
import { posix } from "node:path";

/** The length of the readable part of a name, in characters. */
const slugLengthMax = 60;

/** Returns `path` relative to `parent`, "" if they are equal, or null if it is outside. */
export function pathBelow(parent: string, path: string): string | null {
  const relative = posix.relative(parent, path);
  return relative === ".." || relative.startsWith("../") ? null : relative;
}

/** Returns a path as a Compose file in `directory` would state it. */
export function displayPath(directory: string, path: string): string {
  const below = pathBelow(directory, path);
  if (below === null) return posix.relative(directory, path);
  return below === "" ? "." : `./${below}`;
}

/**
 * Returns `prefix` and a relative path as a name that suits a volume and an image. Different paths
 * have different names. Volumes are found by this name, so the result must never change.
 */
export function nameAfterPath(prefix: string, path: string): string {
  const segments = path.split("/").filter((segment) => segment !== "");
  const isPlain = segments.every((segment) => /^[a-z0-9]+([-_][a-z0-9]+)*$/.test(segment));
  if (isPlain && path.length <= slugLengthMax) return [prefix, ...segments].join(".");
  const words =
    path
      .slice(-slugLengthMax)
      .toLowerCase()
      .match(/[a-z0-9]+/g) ?? [];
  const hash = createHash("sha256").update(path).digest("hex").slice(0, 8);
  return `${[prefix, ...words].join(".")}--${hash}`;
}

/** Returns the first items of a list, and the number of the others. */
export function listSome(items: readonly string[]): string {
  const rest = items.length - 4;
  return rest <= 0 ? items.join(", ") : `${items.slice(0, 4).join(", ")} and ${rest} more`;
}
