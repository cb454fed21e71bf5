/** File name patterns with `*`, `?` and `[a-z]`, following Go's filepath.Match. */
import { abbreviate } from "../../lib/abbreviate.ts";
import { failure } from "../../lib/errors.ts";
import { WorkBudget } from "../../lib/work-budget.ts";
import { pathStepsMax } from "./limits.ts";
import { InstructionError } from "./parse-error.ts";
import { anyCharacter, anySequence, literal, type PatternToken } from "./pattern.ts";

/** Returns true if `text` contains a wildcard or an escape character. */
export function isPathPattern(text: string): boolean {
  return /[*?[\\]/.test(text);
}

/** Parses the pattern for one path segment. Throws an InstructionError if it is malformed. */
export function parseNamePattern(text: string): readonly PatternToken[] {
  const chars = [...text];
  const tokens: PatternToken[] = [];
  for (let index = 0; index < chars.length; index++) {
    const char = chars[index] ?? "";
    if (char === "*") {
      // Consecutive stars are equivalent to one.
      if (tokens.at(-1) !== anySequence) tokens.push(anySequence);
    } else if (char === "?") tokens.push(anyCharacter);
    else if (char === "\\") {
      const next = chars[++index];
      if (next === undefined) throw new InstructionError(`syntax error in pattern: ${text}`);
      tokens.push(literal(next));
    } else if (char === "[") {
      const charClass = readClass(chars, index + 1, text);
      tokens.push({ kind: "one", matches: charClass.fits, steps: charClass.steps });
      index = charClass.end;
    } else tokens.push(literal(char));
  }
  return tokens;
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

/**
 * Parses a character class such as `[^a-z\]]`, starting after the opening bracket. The returned
 * `end` is the index of the closing bracket.
 */
function readClass(chars: readonly string[], start: number, text: string) {
  const ranges: (readonly [string, string])[] = [];
  const negated = chars[start] === "^";
  let index = negated ? start + 1 : start;
  const readChar = () => {
    if (chars[index] === "\\") index++;
    const char = chars[index++];
    if (char === undefined) throw new InstructionError(`syntax error in pattern: ${text}`);
    return char;
  };
  while (chars[index] !== "]" || ranges.length === 0) {
    const low = readChar();
    let high = low;
    if (chars[index] === "-") {
      index++;
      high = readChar();
    }
    ranges.push([low, high]);
  }
  const matches = (char: string) =>
    ranges.some(([low, high]) => low <= char && char <= high) !== negated;
  return { fits: matches, steps: ranges.length, end: index };
}
