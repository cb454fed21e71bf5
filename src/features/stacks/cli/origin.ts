/** Describes where the files of a stack are, in terms that are the same in every clone. */

import { existsSync } from "node:fs";
import { dirname, join, relative, resolve, sep } from "node:path";
import { normalizeRemote, type OriginJson, originLengthMax } from "../model/origin.ts";
import { runGit } from "./git-commit.ts";

/** `paths` are absolute, or `-` for standard input. */
export function listRelativeFiles(directory: string, paths: readonly string[]): string[] {
  return paths.map((path) =>
    path === "-" ? path : relative(directory, path).replaceAll(sep, "/"),
  );
}

/** The names may take half of the room of an origin. A project with more gets no check for the rest. */
export function listVariables(
  variables: ReadonlyMap<string, boolean>,
): NonNullable<OriginJson["Variables"]> {
  let room = originLengthMax / 2;
  const names = [...variables.keys()].sort().filter((name) => {
    room -= JSON.stringify([name]).length;
    return room >= 0;
  });
  return {
    Set: names.filter((name) => variables.get(name)),
    Unset: names.filter((name) => !variables.get(name)),
  };
}

/** Returns undefined if Git is missing, or refuses to read the repository. */
export async function findRepository(directory: string): Promise<OriginJson["Repository"]> {
  const root = findRoot(directory);
  if (root === null) return { Remotes: [], Folder: null };
  const [prefix, remotes] = await Promise.all([
    runGit(directory, "rev-parse", "--show-prefix"),
    listRemotes(root, true),
  ]);
  if (prefix.problem !== null || remotes === null) return undefined;
  return { Remotes: [...new Set(remotes)], Folder: prefix.stdout.trim() };
}

function findRoot(start: string): string | null {
  for (let directory = start; ; directory = dirname(directory)) {
    if (existsSync(join(directory, ".git"))) return directory;
    if (directory === dirname(directory)) return null;
  }
}

/** The clone of another working copy on this computer has the remotes of that one. */
async function listRemotes(root: string, followsClones: boolean): Promise<string[] | null> {
  const { problem, stdout } = await runGit(root, "remote", "--verbose");
  if (problem !== null) return null;
  const entries = [...stdout.matchAll(/^(.*)\t(.*) \(fetch\)/gm)].sort(
    (a, b) => Number(b[1] === "origin") - Number(a[1] === "origin"),
  );
  const remotes: string[] = [];
  for (const [, , url = ""] of entries) {
    const remote = normalizeRemote(url.startsWith(".") ? resolve(root, url) : url);
    const isClone = followsClones && remote.startsWith("/") && existsSync(join(remote, ".git"));
    remotes.push(...((isClone && (await listRemotes(remote, false))) || [remote]));
  }
  return remotes;
}
