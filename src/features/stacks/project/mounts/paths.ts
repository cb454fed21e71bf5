/** Compares the paths of mounts. */
import { posix } from "node:path";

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

/** Returns the first items of a list, and the number of the others. */
export function listSome(items: readonly string[]): string {
  const rest = items.length - 4;
  return rest <= 0 ? items.join(", ") : `${items.slice(0, 4).join(", ")} and ${rest} more`;
}
