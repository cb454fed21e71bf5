/** Parses and matches `.dockerignore` patterns, which exclude files from the build context. */

import { failure } from "../../lib/errors.ts";
import type { WorkBudget } from "../../lib/work-budget.ts";
import { ignoreCharactersMax } from "./limits.ts";
import { InstructionError } from "./parse-error.ts";
import { isPathPattern, parseNamePattern, pathBudget } from "./path-match.ts";
import { matchesWhole, type PatternToken } from "./pattern.ts";

interface Rule {
  /**
   * The path segments. A string is a literal name, and a list is a glob. Null is `**`, which
   * matches any number of segments and is never last.
   */
  readonly names: readonly (string | readonly PatternToken[] | null)[];
  /** True for a `!` rule, which re-includes paths that earlier rules excluded. */
  readonly isException: boolean;
}

/** Returns true if a context path, given without a leading slash, is excluded. */
export type IgnoreMatcher = (path: string) => boolean;

/** Parses an ignore file. Throws ShoalError("invalid") if a pattern is malformed. */
export function parseIgnore(text: string): IgnoreMatcher {
  return createIgnoreMatcher(
    text.split("\n").filter((line) => line !== "" && !line.startsWith("#")),
  );
}

/**
 * Creates a matcher for the patterns. The last pattern that matches a path or one of its parent
 * directories wins.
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
  return (path) => {
    const names = path.split("/").filter((name) => name !== "");
    const splitPath = { names, chars: names.map((name) => [...name]), budget: pathBudget(path) };
    let ignored = false;
    for (const { names: pattern, isException } of rules) {
      if (isException === ignored && matchesPathOrParent(pattern, splitPath))
        ignored = !isException;
    }
    return ignored;
  };
}

function parseRule(line: string): readonly Rule[] {
  const text = line.trim();
  const isException = text.startsWith("!");
  const pattern = isException ? text.slice(1).trim() : text;
  if (pattern === "") {
    if (isException) throw failure("invalid", `illegal exclusion pattern: "!"`);
    return [];
  }
  const segments: string[] = [];
  for (const segment of pattern.split("/")) {
    if (segment === "..") segments.pop();
    else if (segment !== "" && segment !== ".") segments.push(segment);
  }
  // `/` and `.` refer to the context root, which cannot be excluded.
  if (segments.length === 0) return [];
  // A trailing `**` is equivalent to `*`: it must match at least one segment, and matching a
  // directory covers its contents.
  if (segments.at(-1) === "**") segments[segments.length - 1] = "*";
  const compile = (segment: string) =>
    isPathPattern(segment) ? parseNamePattern(segment) : segment;
  try {
    return [
      {
        names: segments.map((segment) => (segment === "**" ? null : compile(segment))),
        isException,
      },
    ];
  } catch (error) {
    if (!(error instanceof InstructionError)) throw error;
    throw failure("invalid", `error checking .dockerignore: ${error.message}`);
  }
}

interface SplitPath {
  readonly names: readonly string[];
  /** The characters of each name. */
  readonly chars: readonly (readonly string[])[];
  readonly budget: WorkBudget;
}

/**
 * Returns true if the pattern matches the path or one of its parent directories. Backtracks only to
 * the most recent `**`.
 */
function matchesPathOrParent(pattern: Rule["names"], { names, chars, budget }: SplitPath): boolean {
  let retryPatternIndex = -1;
  let retryNameIndex = 0;
  for (let patternIndex = 0, nameIndex = 0; ;) {
    budget.spend(1);
    const segment = pattern[patternIndex];
    if (segment === undefined) return true;
    if (nameIndex === names.length) return false;
    if (segment === null) {
      retryPatternIndex = ++patternIndex;
      retryNameIndex = nameIndex;
    } else if (
      typeof segment === "string"
        ? segment === names[nameIndex]
        : matchesWhole(segment, chars[nameIndex] ?? [], budget)
    ) {
      patternIndex += 1;
      nameIndex += 1;
    } else if (retryPatternIndex < 0) return false;
    else {
      patternIndex = retryPatternIndex;
      nameIndex = ++retryNameIndex;
    }
  }
}
