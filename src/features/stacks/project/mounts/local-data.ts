/** Recognizes a mounted path in which an application has left data that is not sent. */
import { posix } from "node:path";
import { isBuiltFolder } from "../../../../model/built-folders.ts";
import {
  isDatabaseFile,
  isDataFile,
  isOutputFolder,
  isPlaceholder,
  isServerDirectory,
} from "./data-files.ts";
import type { MountFileSystem } from "./file-system.ts";
import type { Listing } from "./listing.ts";

/** The most directory entries that are examined for one mounted path. */
const entriesMax = 2_000;
/** What nobody misses on a server. */
const disposable = /(^|\/)(logs?|te?mp|\.?cache)$|\.(log(\.\w+)*|pyc|pid|sock)$/i;

/** `listing` is null for a file. */
export function hasLocalData(
  root: string,
  listing: Listing | null,
  files: MountFileSystem,
): boolean {
  let budget = entriesMax;
  /** With `isData`, any content counts. Otherwise, only what looks like a database or an upload does. */
  const search = (inside: string, isData: boolean): boolean => {
    const path = posix.join(root, inside);
    const shown = `/${inside || posix.basename(root)}`;
    if (disposable.test(shown) || isBuiltFolder(shown)) return false;
    if (files.kindOf(path) === "file") {
      return (isData || isDataFile(path, files)) && files.readStart(path, 1)?.length !== 0;
    }
    if (files.kindOf(path) !== "directory" || budget <= 0) return false;
    const names = files.list(path, budget)?.map(({ name }) => name);
    // A database server closes its directory to other users.
    if (names === undefined || isServerDirectory(names)) return true;
    budget -= names.length;
    const isOutput = isOutputFolder(posix.basename(path), inside.split("/").length);
    return names.some(
      (name) => !isPlaceholder(name) && search(posix.join(inside, name), isData || isOutput),
    );
  };
  if (listing === null) return search("", true);
  const { localData, ignored, unreadable, fileCount } = listing;
  const isInLogs = (inside: string) => /(^|\/)logs?\//i.test(`${posix.basename(root)}/${inside}`);
  return (
    localData.some((inside) => !isInLogs(inside) && search(inside, true)) ||
    // A folder of which nothing is sent has no other purpose than its data.
    [...ignored, ...unreadable].some(
      (inside) => !isInLogs(inside) && search(inside, fileCount === 0),
    )
  );
}

/** Returns what a folder has if none of its files is sent. Logs and caches count as nothing. */
export function classifyUnsent(
  root: string,
  { fileCount, ignored, localData, unreadable }: Listing,
  files: MountFileSystem,
): "nothing" | "database" | "files" {
  if (fileCount > 0) return "nothing";
  const waiting = [...ignored, ...localData, ...unreadable];
  let hasFiles = false;
  for (const [index, inside] of waiting.entries()) {
    if (index === entriesMax) return "files";
    const path = posix.join(root, inside);
    const parts = [posix.basename(root), ...inside.split("/")];
    if (parts.some((name) => disposable.test(name)) || isPlaceholder(posix.basename(path)))
      continue;
    const kind = files.kindOf(path);
    if (kind === "file" && isDatabaseFile(path, files)) return "database";
    hasFiles ||= kind === "file" || kind === "link";
    if (kind !== "directory") continue;
    const names = files.list(path, entriesMax)?.map(({ name }) => name);
    if (names === undefined || isServerDirectory(names)) return "database";
    if (waiting.length <= entriesMax)
      waiting.push(...names.map((name) => posix.join(inside, name)));
  }
  return hasFiles ? "files" : "nothing";
}
