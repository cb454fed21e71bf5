/** `.dockerignore`: files of a context that a build does not see. */

import { failure } from "../../lib/errors.ts";
import type { WorkBudget } from "../../lib/work-budget.ts";
import { ignoreCharactersMax } from "./limits.ts";
import { Refusal } from "./parse-error.ts";
import { isPathPattern, namePattern, pathBudget } from "./path-match.ts";
import { matchesWhole, type Part } from "./pattern.ts";

interface Rule {
  /** A string is a literal name. Null is `**`, which matches any number of names and is never last. */
  readonly names: readonly (string | readonly Part[] | null)[];
  /** `!`: brings back what rules before took away. */
  readonly keeps: boolean;
}

/** Says whether a path of the context, without a slash before it, is left out. */
export type Ignored = (path: string) => boolean;

/** Reads the patterns of a file. Throws ShoalError("invalid") naming a broken one. */
export function parseIgnore(text: string): Ignored {
  return ignoring(text.split("\n").filter((line) => line !== "" && !line.startsWith("#")));
}

/** The last pattern that fits a path, or a directory above it, decides. */
export function ignoring(patterns: readonly string[]): Ignored {
  if (patterns.reduce((sum, { length }) => sum + length, 0) > ignoreCharactersMax) {
    throw failure(
      "invalid",
      `the exclusion patterns have more than ${ignoreCharactersMax} characters`,
    );
  }
  const rules = patterns.flatMap(ruleOf);
  if (rules.length === 0) return () => false;
  return (path) => {
    const names = path.split("/").filter((name) => name !== "");
    const subject = { names, chars: names.map((name) => [...name]), budget: pathBudget(path) };
    let ignored = false;
    for (const { names: wanted, keeps } of rules) {
      if (keeps === ignored && fitsAnyStart(wanted, subject)) ignored = !keeps;
    }
    return ignored;
  };
}

function ruleOf(line: string): readonly Rule[] {
  const text = line.trim();
  const keeps = text.startsWith("!");
  const pattern = keeps ? text.slice(1).trim() : text;
  if (pattern === "") {
    if (keeps) throw failure("invalid", `illegal exclusion pattern: "!"`);
    return [];
  }
  const parts: string[] = [];
  for (const part of pattern.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part);
  }
  // `/` and `.` stand for the context itself, which is always there.
  if (parts.length === 0) return [];
  // A final `**` matches at least one name, and a match of a directory covers everything below it.
  if (parts.at(-1) === "**") parts[parts.length - 1] = "*";
  const compiled = (part: string) => (isPathPattern(part) ? namePattern(part) : part);
  try {
    return [{ names: parts.map((part) => (part === "**" ? null : compiled(part))), keeps }];
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    throw failure("invalid", `error checking .dockerignore: ${error.message}`);
  }
}

interface Subject {
  readonly names: readonly string[];
  /** The characters of each name. */
  readonly chars: readonly (readonly string[])[];
  readonly budget: WorkBudget;
}

/** Returns whether the pattern matches the path or a directory above it. Only the latest `**` is ever retried. */
function fitsAnyStart(wanted: Rule["names"], { names, chars, budget }: Subject): boolean {
  let retryPlace = -1;
  let retryAt = 0;
  for (let place = 0, at = 0; ; ) {
    budget.spend(1);
    const part = wanted[place];
    if (part === undefined) return true;
    if (at === names.length) return false;
    if (part === null) {
      retryPlace = ++place;
      retryAt = at;
    } else if (
      typeof part === "string" ? part === names[at] : matchesWhole(part, chars[at] ?? [], budget)
    ) {
      place += 1;
      at += 1;
    } else if (retryPlace < 0) return false;
    else {
      place = retryPlace;
      at = ++retryAt;
    }
  }
}
