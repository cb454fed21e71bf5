/**
 * Defines the names that Shoal gives its files in the data root. Cleanup removes only entries with
 * these names, and reports all others.
 */
import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";

const digest = "[0-9a-f]{64}";
/** The suffix of a file that is being written atomically. */
const temporarySuffix = "(?:\\.tmp-\\d+)?";
const fullMatchPattern = (source: string): RegExp => new RegExp(`^(?:${source})$`);

/** The directories that are cleaned up, relative to the data root. */
export type CleanedDirectory =
  | "containers"
  | "images/blobs/sha256"
  | "images/incoming"
  | "images/records"
  | "images/repositories"
  | "images/tmp"
  | "images/uploads"
  | "layers/sha256"
  | "swarm"
  | "swarm/certificates";

const managedNamePatterns: Readonly<Record<CleanedDirectory, RegExp>> = {
  containers: fullMatchPattern(`${digest}(?:\\.removing)?`),
  "images/blobs/sha256": fullMatchPattern(`${digest}${temporarySuffix}`),
  "images/incoming": fullMatchPattern(`${digest}\\.part`),
  "images/records": fullMatchPattern(`${digest}\\.json${temporarySuffix}`),
  "images/repositories": fullMatchPattern(`${digest}\\.json${temporarySuffix}`),
  "images/tmp": fullMatchPattern("[0-9a-f]{16}"),
  "images/uploads": fullMatchPattern("[0-9a-f]{32}"),
  "layers/sha256": fullMatchPattern(`${digest}(?:\\.check)?(?:\\.unpacking-\\d+-\\d+)?`),
  swarm: fullMatchPattern(
    `(?:state|mesh)\\.json${temporarySuffix}|certificates|worker|raft-[0-9a-z]{25}`,
  ),
  "swarm/certificates": fullMatchPattern(
    `(?:swarm-root-ca\\.crt|swarm-node\\.pem)${temporarySuffix}`,
  ),
};

/**
 * Lists the entries of `directory` whose names match Shoal's pattern for this kind of directory.
 */
export async function listManagedEntries(
  directory: string,
  kind: CleanedDirectory,
): Promise<readonly string[]> {
  return (await listDirectory(directory)).filter((name) => managedNamePatterns[kind].test(name));
}

/** Returns the paths that Shoal neither uses nor removes. Call it after the stores have cleaned up. */
export async function listUnmanagedPaths(dataRoot: string): Promise<readonly string[]> {
  const found: string[] = [];
  for (const [kind, pattern] of Object.entries(managedNamePatterns)) {
    for (const name of await listDirectory(join(dataRoot, kind))) {
      const path = join(dataRoot, kind, name);
      const lacksRecord = kind === "containers" && !(await pathExists(join(path, "config.json")));
      if (!pattern.test(name) || lacksRecord) found.push(path);
    }
  }
  return found;
}

/** Returns true if anything exists at the path, including a dangling symlink. */
export function pathExists(path: string): Promise<boolean> {
  return lstat(path).then(
    () => true,
    () => false,
  );
}

/** Lists a directory. Returns an empty list if the path is missing or is not a directory. */
export async function listDirectory(directory: string): Promise<readonly string[]> {
  return await readdir(directory).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT" || error.code === "ENOTDIR") return [];
    throw error;
  });
}
