/** File names with `*`, `?` and `[a-z]`, as Go's filepath.Match takes them. */
import { abbreviate } from "../../lib/abbreviate.ts";
import { failure } from "../../lib/errors.ts";
import { WorkBudget } from "../../lib/work-budget.ts";
import { pathStepsMax } from "./limits.ts";
import { Refusal } from "./parse-error.ts";
import { anyOne, literal, type Part, run } from "./pattern.ts";

/** Whether `text` has a character that makes it a pattern. */
export function isPathPattern(text: string): boolean {
  return /[*?[\\]/.test(text);
}

/** The parts of a pattern for one name between slashes. Throws a Refusal for a broken one. */
export function namePattern(text: string): readonly Part[] {
  const chars = [...text];
  const parts: Part[] = [];
  for (let at = 0; at < chars.length; at++) {
    const char = chars[at] ?? "";
    if (char === "*") {
      // Two runs in a row are one.
      if (parts.at(-1) !== run) parts.push(run);
    } else if (char === "?") parts.push(anyOne);
    else if (char === "\\") {
      const next = chars[++at];
      if (next === undefined) throw new Refusal(`syntax error in pattern: ${text}`);
      parts.push(literal(next));
    } else if (char === "[") {
      const found = readClass(chars, at + 1, text);
      parts.push({ kind: "one", fits: found.fits, steps: found.steps });
      at = found.end;
    } else parts.push(literal(char));
  }
  return parts;
}

/** Creates the budget for matching one path against patterns. */
export function pathBudget(path: string): WorkBudget {
  return new WorkBudget(pathStepsMax, () =>
    failure(
      "invalid",
      `matching the path ${abbreviate(path)} takes more than ${pathStepsMax} steps; use fewer or simpler patterns`,
    ),
  );
}

/** `^a-z\]]`, from behind the opening bracket on; `end` is the closing one. */
function readClass(chars: readonly string[], start: number, text: string) {
  const ranges: (readonly [string, string])[] = [];
  const negated = chars[start] === "^";
  let at = negated ? start + 1 : start;
  const take = () => {
    if (chars[at] === "\\") at++;
    const char = chars[at++];
    if (char === undefined) throw new Refusal(`syntax error in pattern: ${text}`);
    return char;
  };
  while (chars[at] !== "]" || ranges.length === 0) {
    const low = take();
    let high = low;
    if (chars[at] === "-") {
      at++;
      high = take();
    }
    ranges.push([low, high]);
  }
  const fits = (char: string) =>
    ranges.some(([low, high]) => low <= char && char <= high) !== negated;
  return { fits, steps: ranges.length, end: at };
}
