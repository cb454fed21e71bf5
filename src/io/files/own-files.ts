/** The names that Shoal gives its files in the data root. Cleanup removes only entries with these names; all others are reported. */
import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";

const digest = "[0-9a-f]{64}";
/** The suffix of a file that is being written atomically. */
const unfinished = "(?:\\.tmp-\\d+)?";
const matching = (source: string): RegExp => new RegExp(`^(?:${source})$`);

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

const ownNames: Readonly<Record<CleanedDirectory, RegExp>> = {
  containers: matching(`${digest}(?:\\.removing)?`),
  "images/blobs/sha256": matching(`${digest}${unfinished}`),
  "images/incoming": matching(`${digest}\\.part`),
  "images/records": matching(`${digest}\\.json${unfinished}`),
  "images/repositories": matching(`${digest}\\.json${unfinished}`),
  "images/tmp": matching("[0-9a-f]{16}"),
  "images/uploads": matching("[0-9a-f]{32}"),
  "layers/sha256": matching(`${digest}(?:\\.check)?(?:\\.unpacking-\\d+-\\d+)?`),
  swarm: matching(`state\\.json${unfinished}|certificates|worker|raft-[0-9a-z]{25}`),
  "swarm/certificates": matching(`(?:swarm-root-ca\\.crt|swarm-node\\.pem)${unfinished}`),
};

/** Lists the entries of `directory` that have one of Shoal's names for a directory of this kind. */
export async function ownEntries(
  directory: string,
  kind: CleanedDirectory,
): Promise<readonly string[]> {
  return (await entriesOf(directory)).filter((name) => ownNames[kind].test(name));
}

/** Returns the paths that Shoal neither uses nor removes. Call it after the stores have cleaned up. */
export async function foreignPaths(dataRoot: string): Promise<readonly string[]> {
  const found: string[] = [];
  for (const [kind, pattern] of Object.entries(ownNames)) {
    for (const name of await entriesOf(join(dataRoot, kind))) {
      const path = join(dataRoot, kind, name);
      const lacksRecord = kind === "containers" && !(await isPresent(join(path, "config.json")));
      if (!pattern.test(name) || lacksRecord) found.push(path);
    }
  }
  return found;
}

/** True when anything is at the path, including a dangling link. */
export function isPresent(path: string): Promise<boolean> {
  return lstat(path).then(
    () => true,
    () => false,
  );
}

/** Lists a directory; the list is empty when there is no directory at the path. */
export async function entriesOf(directory: string): Promise<readonly string[]> {
  return await readdir(directory).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT" || error.code === "ENOTDIR") return [];
    throw error;
  });
}
