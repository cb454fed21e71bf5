/** Finds the files that the paths and patterns of COPY and ADD name. */

import { lstat, readdir } from "node:fs/promises";
import { basename, join } from "node:path";
import { resolveWithin } from "../../../io/files/link-free-path.ts";
import { failure } from "../../../lib/errors.ts";
import { sortedInSlices } from "../../../lib/sliced-sort.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import { resolvePath } from "../../../specs/dockerfile/configure.ts";
import { createIgnoreMatcher } from "../../../specs/dockerfile/ignore.ts";
import {
  isPathPattern,
  parseNamePattern,
  pathBudget,
} from "../../../specs/dockerfile/path-match.ts";
import { matchesWhole } from "../../../specs/dockerfile/pattern.ts";

/** A directory tree in which sources are looked up. */
export interface SourceTree {
  /** The directory that symlink resolution is confined to. */
  readonly root: string;
  /** If false, the copied files are owned by the `--chown` owner or by root. */
  readonly keepsOwner: boolean;
  /** The digests of all files under the root by path, or null if they are not available. */
  readonly digests: ReadonlyMap<string, string> | null;
}

export interface CopySource extends SourceTree {
  /** The path from the root, with symlinks resolved. */
  readonly path: string;
  /** The name that a file has at the destination. Of a directory, only the contents are copied. */
  readonly name: string;
  readonly isDirectory: boolean;
  /** A new destination is a copy of the repository's directory, so `--chmod` applies to it in full. */
  readonly isRepository?: true;
  /** True if the file is extracted in case it is an archive. */
  readonly unpacks?: boolean;
  /** With `--parents`, only what matches this pattern is copied from the directory. */
  readonly pattern?: string;
}

/** Returns the files that a source argument refers to. The matches of a pattern are sorted. */
export async function findSources(
  tree: SourceTree,
  source: string,
): Promise<readonly CopySource[]> {
  const path = resolvePath("/", source);
  if (!isPathPattern(path)) return [await findSource(tree, path, source)];
  const sources: CopySource[] = [];
  for (const match of await expandPattern(tree.root, path))
    sources.push(await findSource(tree, match, match.slice(1)));
  return sources;
}

/** Like `findSources` for `--parents`, which keeps the directories after `/./`, or else all. */
export async function findSourcesWithParents(
  tree: SourceTree,
  source: string,
  exclude: readonly string[],
): Promise<readonly CopySource[]> {
  const pivot = source.indexOf("/./");
  const pattern = resolvePath("/", source.slice(pivot < 0 ? 0 : pivot + 3)).slice(1);
  const directories = await findSources(tree, source.slice(0, Math.max(pivot, 0)));
  if (!isPathPattern(source)) {
    const hasExceptions = exclude.some((rule) => rule.startsWith("!"));
    const isExcluded = createIgnoreMatcher(exclude)(pattern);
    for (const { path } of directories) {
      const parent = await resolveWithin(tree.root, join(path, pattern, ".."));
      const stats = parent && (await lstat(join(parent, basename(pattern))).catch(() => null));
      if (!stats) throw notFound(source);
      // An exception can keep files inside of an excluded directory.
      if (isExcluded && !(hasExceptions && stats.isDirectory()))
        throw failure(
          "invalid",
          `--exclude leaves nothing of the source ${source}; remove one of them`,
        );
    }
  }
  return directories.map((directory) => (pattern ? { ...directory, pattern } : directory));
}

/** `path` is no pattern. `written` names it in an error. */
export async function findSource(
  tree: SourceTree,
  path: string,
  written: string,
): Promise<CopySource> {
  const realPath = await resolveWithin(tree.root, path);
  if (realPath === null) throw notFound(written);
  const isDirectory = (await lstat(realPath)).isDirectory();
  const name = basename(path);
  return { ...tree, path: realPath.slice(tree.root.length) || "/", name, isDirectory };
}

function notFound(source: string): Error {
  if (source.includes("\uFFFD"))
    return failure(
      "invalid",
      `the name of ${source} is not UTF-8; rename it, or copy its directory`,
    );
  return failure(
    "invalid",
    `file not found in build context or excluded by .dockerignore: stat ${source}: file does not exist`,
  );
}

/** Links are followed up to the first wildcard, and not between there and the last name. */
async function expandPattern(root: string, pattern: string): Promise<readonly string[]> {
  const slices = new TimeSlices();
  const segments = pattern.split("/").slice(1);
  const start = segments.findIndex(isPathPattern);
  const directory = await resolveWithin(root, segments.slice(0, start).join("/"));
  if (directory === null) {
    throw failure(
      "invalid",
      `lstat /${segments.slice(0, start).join("/")}: no such file or directory, or nothing in it matches ${pattern.slice(1)}`,
    );
  }
  let paths = [directory.slice(root.length)];
  for (const segment of segments.slice(start)) {
    const tokens = parseNamePattern(segment);
    const matchedPaths: string[] = [];
    for (const path of paths) {
      if (!(await lstat(root + path)).isDirectory()) continue;
      const matches: string[] = [];
      for (const name of await readdir(root + path)) {
        if (slices.isExpired()) await slices.next();
        if (matchesWhole(tokens, [...name], pathBudget(name))) matches.push(name);
      }
      for (const name of await sortedInSlices(matches, slices))
        matchedPaths.push(`${path}/${name}`);
    }
    paths = matchedPaths;
  }
  return paths;
}
