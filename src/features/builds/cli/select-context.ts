/** Selects the files of a build context that a Dockerfile reads and `.dockerignore` does not exclude. */
import type { Stats } from "node:fs";
import { posix } from "node:path";
import { type IgnoreMatcher, parseIgnore } from "../../../specs/dockerfile/ignore.ts";
import {
  isPathPattern,
  parseNamePattern,
  pathBudget,
} from "../../../specs/dockerfile/path-match.ts";
import { matchesWhole } from "../../../specs/dockerfile/pattern.ts";
import type { FileCollector } from "./file-list.ts";

/** The number of links that one path may lead through, as in Linux. */
const linksMax = 40;

/** `patterns` are the sources of the Dockerfile's instructions, or null for all files. */
export async function selectContext(
  files: FileCollector,
  ignoreText: string,
  patterns: readonly string[] | null,
): Promise<void> {
  const selection = new Selection(files, ignoreText);
  for (const pattern of patterns ?? [""]) await selection.follow("", split(pattern), 0);
}

class Selection {
  readonly #files: FileCollector;
  readonly #isIgnored: IgnoreMatcher;
  /** The segments of each `!` rule. */
  readonly #exceptions: readonly (readonly string[])[];
  readonly #completeDirectories = new Set<string>();
  readonly #searches = new Set<string>();

  constructor(files: FileCollector, ignoreText: string) {
    this.#files = files;
    this.#isIgnored = parseIgnore(ignoreText);
    const rules = ignoreText.split("\n").map((line) => line.trim());
    this.#exceptions = rules
      .filter((rule) => rule.startsWith("!"))
      .map((rule) => split(posix.normalize(rule.slice(1).trim())));
  }

  /** Adds what `segments` match below `directory`. A link is resolved as if the context were the root. */
  async follow(directory: string, segments: readonly string[], links: number): Promise<void> {
    const [segment, ...rest] = segments;
    if (segment === undefined || segments.every((one) => one === "**"))
      return await this.#addTree(directory);
    if (segment === "**") return await this.#followAtAnyDepth(directory, rest, links);
    const isPattern = isPathPattern(segment);
    const names = isPattern
      ? this.#files.readDirectory(directory).filter((name) => matchesName(segment, name))
      : [segment];
    for (const name of names) {
      const path = posix.join(directory, name);
      const stats = await this.#find(path);
      // What a wildcard only passes through must not change the source.
      if (!isPattern || rest.length === 0 || stats?.isSymbolicLink()) this.#add(path, stats);
      if (stats?.isDirectory()) await this.follow(path, rest, links);
      if (!stats?.isSymbolicLink() || links >= linksMax) continue;
      const target = posix.resolve("/", directory, this.#files.readLink(path));
      const literal = split(target).map((part) => part.replace(/[*?[\\]/g, "\\$&"));
      await this.follow("", [...literal, ...rest], links + 1);
    }
  }

  async #followAtAnyDepth(
    directory: string,
    segments: readonly string[],
    links: number,
  ): Promise<void> {
    const search = JSON.stringify([directory, segments]);
    if (this.#searches.has(search)) return;
    this.#searches.add(search);
    await this.follow(directory, segments, links);
    for (const name of this.#files.readDirectory(directory)) {
      const path = posix.join(directory, name);
      if ((await this.#find(path))?.isDirectory())
        await this.#followAtAnyDepth(path, segments, links);
    }
  }

  async #addTree(directory: string): Promise<void> {
    if (this.#completeDirectories.has(directory)) return;
    this.#completeDirectories.add(directory);
    for (const name of this.#files.readDirectory(directory)) {
      const path = posix.join(directory, name);
      const stats = await this.#find(path);
      this.#add(path, stats);
      if (stats?.isDirectory()) await this.#addTree(path);
    }
  }

  #add(path: string, stats: Stats | null): void {
    if (stats !== null && !this.#isIgnored(path)) this.#files.add(path, stats);
  }

  /** Returns null if nothing at or below the path can be selected. */
  async #find(path: string): Promise<Stats | null> {
    const files = this.#files;
    if (files.slices.isExpired()) await files.slices.next();
    const isIgnored = this.#isIgnored(path);
    if (isIgnored && !this.#mayHaveExceptionBelow(path)) return null;
    const stats = files.stat(path);
    return !isIgnored || stats?.isDirectory() ? stats : null;
  }

  #mayHaveExceptionBelow(path: string): boolean {
    const names = split(path);
    return this.#exceptions.some((rule) => {
      for (const [index, name] of names.entries()) {
        const segment = rule[index];
        if (segment?.includes("**")) return true;
        if (segment === undefined || !matchesName(segment, name)) return false;
      }
      return rule.length > names.length;
    });
  }
}

function split(path: string): readonly string[] {
  return path.split("/").filter((name) => name !== "" && name !== ".");
}

function matchesName(pattern: string, name: string): boolean {
  if (!isPathPattern(pattern)) return pattern === name;
  return matchesWhole(parseNamePattern(pattern), [...name], pathBudget(name));
}
