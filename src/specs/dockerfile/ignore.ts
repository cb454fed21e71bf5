/** Parses and matches the patterns of `.dockerignore`, `--exclude` and `--parents`. */

import { failure } from "../../lib/errors.ts";
import type { WorkBudget } from "../../lib/work-budget.ts";
import { ignoreCharactersMax, innerDoubleStarsMax } from "./limits.ts";
import { InstructionError } from "./parse-error.ts";
import { isPathPattern, parseNamePattern, pathBudget } from "./path-match.ts";
import { matchesWhole, type PatternToken } from "./pattern.ts";

/**
 * A string is a literal name, and a list is a glob. Null is `**`, which matches any number of
 * segments.
 */
type Segment = string | readonly PatternToken[] | null;

interface Rule {
  /** The rule matches a path if one of these does. */
  readonly alternatives: readonly (readonly Segment[])[];
  /** True for a `!` rule, which re-includes paths that earlier rules excluded. */
  readonly isException: boolean;
}

/** Returns true if the patterns select a path, which is given without a leading slash. */
export type IgnoreMatcher = (path: string) => boolean;

/** Parses an ignore file. Throws ShoalError("invalid") if a pattern is malformed. */
export function parseIgnore(text: string): IgnoreMatcher {
  return createIgnoreMatcher(readIgnoreFile(text));
}

/** Returns the patterns of an ignore file. Only there does a leading slash stand for the context. */
export function readIgnoreFile(text: string): readonly string[] {
  return text.split("\n").flatMap((line) => {
    const [, mark = "", pattern = ""] = /^(!?)\s*(.*)$/s.exec(line.trim()) ?? [];
    if (line.startsWith("#") || mark + pattern === "") return [];
    return mark + (pattern && cleanPattern(pattern).replace(/^\/(?=.)/s, ""));
  });
}

/**
 * Creates a matcher for the patterns, of which the last that matches wins. A pattern that has
 * decided about a directory also matches all that is in it.
 */
export function createIgnoreMatcher(patterns: readonly string[]): IgnoreMatcher {
  if (patterns.reduce((sum, { length }) => sum + length, 0) > ignoreCharactersMax) {
    throw failure(
      "invalid",
      `the exclusion patterns have more than ${ignoreCharactersMax} characters`,
    );
  }
  const rules = patterns.flatMap(parseRule);
  if (rules.length === 0) return () => false;
  // A walk asks for the files of one directory in a row, so the levels of the last path are kept.
  const levels: Level[] = [];
  return (path) => {
    const names = path.split("/").filter((name) => name !== "" && name !== ".");
    const budget = pathBudget(path);
    const differing = levels.findIndex(({ name }, depth) => name !== names[depth]);
    if (differing >= 0) levels.length = differing;
    for (const name of names.slice(levels.length))
      levels.push(matchLevel(rules, levels, name, budget));
    return levels.at(-1)?.isSelected ?? false;
  };
}

interface Name {
  readonly name: string;
  readonly chars: readonly string[];
}

/** A file, or a directory on the way to it. */
interface Level extends Name {
  /** The rules that have matched it or one of its parents. */
  readonly matched: ReadonlySet<Rule>;
  readonly isSelected: boolean;
}

function matchLevel(
  rules: readonly Rule[],
  parents: readonly Level[],
  name: string,
  budget: WorkBudget,
): Level {
  const own = { name, chars: [...name] };
  const path = [...parents, own];
  const inherited = parents.at(-1)?.matched;
  const matched = new Set<Rule>();
  let isSelected = false;
  for (const rule of rules) {
    budget.spend(1);
    // As in Docker, a rule that cannot change the result is not tried, and so is not inherited.
    const matches =
      inherited?.has(rule) ||
      (rule.isException === isSelected &&
        rule.alternatives.some((pattern) => matchesPath(pattern, path, budget)));
    if (!matches) continue;
    matched.add(rule);
    isSelected = !rule.isException;
  }
  return { ...own, matched, isSelected };
}

function cleanPattern(pattern: string): string {
  const names: string[] = [];
  for (const name of pattern.split("/")) {
    if (name === ".." && (names.at(-1) ?? "..") !== "..") names.pop();
    else if (name !== "" && name !== ".") names.push(name);
  }
  return (pattern.startsWith("/") ? "/" : "") + names.join("/") || ".";
}

function parseRule(line: string): readonly Rule[] {
  if (line.trim() === "") return [];
  const text = cleanPattern(line.trim());
  if (text === "!") throw failure("invalid", `illegal exclusion pattern: "!"`);
  const isException = text.startsWith("!");
  const compile = (segment: string): Segment => {
    if (segment === "**") return null;
    return isPathPattern(segment) ? parseNamePattern(segment) : segment;
  };
  try {
    const alternatives = separateDoubleStars(isException ? text.slice(1) : text);
    return [{ alternatives: alternatives.map((one) => one.split("/").map(compile)), isException }];
  } catch (error) {
    if (!(error instanceof InstructionError)) throw error;
    throw failure("invalid", `error checking .dockerignore: ${error.message}`);
  }
}

/** Returns patterns that match the same paths, and in which `**` is a whole segment and not the last. */
function separateDoubleStars(pattern: string): readonly string[] {
  // `**.md` matches every path with that ending.
  const ending = /^\*\*([^/*?[\]\\][^*?[\]\\]*)$/s.exec(pattern)?.[1];
  if (ending !== undefined) return [`**/*${ending}`];
  const [first = "", ...parts] = pattern.split(/(?<!\\)\*\*\/?/);
  let alternatives = [first];
  for (const [index, part] of parts.entries()) {
    const isEnd = index === parts.length - 1 && part === "";
    alternatives = alternatives.flatMap((start) => {
      if (start === "" || start.endsWith("/")) return `${start}**/${isEnd ? "*" : part}`;
      return isEnd ? [`${start}*`, `${start}*/**/*`] : [start + part, `${start}*/**/${part}`];
    });
    if (alternatives.length > 2 ** innerDoubleStarsMax)
      throw new InstructionError(
        `${pattern} has more than ${innerDoubleStarsMax} ** inside of names`,
      );
  }
  return alternatives;
}

/** Backtracks only to the most recent `**`. */
function matchesPath(
  pattern: readonly Segment[],
  path: readonly Name[],
  budget: WorkBudget,
): boolean {
  let patternIndex = 0;
  let retryPatternIndex = -1;
  let retryNameIndex = 0;
  for (let nameIndex = 0; nameIndex < path.length;) {
    budget.spend(1);
    const segment = pattern[patternIndex];
    const { name = "", chars = [] } = path[nameIndex] ?? {};
    if (segment === null) {
      retryPatternIndex = ++patternIndex;
      retryNameIndex = nameIndex;
    } else if (
      typeof segment === "object" ? matchesWhole(segment, chars, budget) : segment === name
    ) {
      patternIndex += 1;
      nameIndex += 1;
    } else if (retryPatternIndex < 0) return false;
    else {
      patternIndex = retryPatternIndex;
      nameIndex = ++retryNameIndex;
    }
  }
  return patternIndex === pattern.length;
}
