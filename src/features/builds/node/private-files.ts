/** Finds a project's `.env`, `.git` and files with secrets in the layers that a build has added. */
import { lstat, readdir } from "node:fs/promises";
import { basename, join } from "node:path";
import type { FileEntry } from "../model/messages.ts";

/** The search ends after this many directories. It begins with those nearest to the root. */
const directoriesMax = 500;
const depthMax = 6;

/** Returns the paths in the image. A file that a later layer removes is still in the image. */
export async function findPrivateFiles(
  entries: readonly FileEntry[],
  privatePaths: readonly string[],
  layers: readonly string[],
): Promise<readonly string[]> {
  const named = new Set(privatePaths);
  const uploaded = entries.filter(([path]) => named.has(path) || /(^|\/)\.(env|git)$/.test(path));
  const sought = new Set(uploaded.map(([path]) => basename(path)));
  const found: string[] = [];
  const queue = layers.toReversed().map((layer) => ({ layer, path: "/", depth: 0 }));
  for (const [index, { layer, path, depth }] of queue.entries()) {
    if (sought.size === 0 || index === directoriesMax) break;
    for (const child of await readdir(join(layer, path), { withFileTypes: true })) {
      const childPath = join(path, child.name);
      if (sought.has(child.name) && (child.isFile() || child.isDirectory())) {
        const size = child.isFile() ? (await lstat(join(layer, childPath))).size : 0;
        if (!uploaded.some((entry) => basename(entry[0]) === child.name && entry[2] === size))
          continue;
        found.push(childPath);
        sought.delete(child.name);
      } else if (child.isDirectory() && depth < depthMax && child.name !== "node_modules") {
        if (queue.length < directoriesMax) queue.push({ layer, path: childPath, depth: depth + 1 });
      }
    }
  }
  return found;
}
