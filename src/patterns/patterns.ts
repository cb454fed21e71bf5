/** Matches users' regular expressions in linear time. They use Go's RE2 syntax, as in dockerd. */
import type { RE2JS } from "re2js";
import { abbreviate } from "../lib/abbreviate.ts";
import { failure } from "../lib/errors.ts";
import { TimeSlices } from "../lib/time-slices.ts";

/** @limit Regular expressions: Length of an expression, in characters. Plain text has no limit. */
export const patternLengthMax = 1_024;
/**
 * @limit Regular expressions: Size of a compiled expression, in instructions. A repetition such as
 * `a{100}` counts 100 times.
 */
export const patternInstructionsMax = 4_000;
/**
 * @limit Regular expressions: Matching one name, in steps. Steps are instructions times characters.
 */
export const valueStepsMax = 4_000_000;
/**
 * @limit Regular expressions: Matching one filter against a list, in steps.
 *
 * Maximum number of steps for all patterns and values in one call.
 */
export const matchStepsMax = 200_000_000;
/** A pattern whose estimated size exceeds this limit is rejected without being compiled. */
const estimatedSizeMax = 100_000;
/** The cost of compiling, in steps per character and instruction of the pattern. */
const compileSteps = 1_000;

/**
 * Returns the values that match at least one pattern. An invalid pattern matches nothing. Throws
 * ShoalError("invalid") if a limit is exceeded. `option` names the option in the error.
 */
export async function matchingValues(
  option: string,
  patterns: Iterable<string>,
  values: Iterable<string>,
): Promise<ReadonlySet<string>> {
  const unmatched = new Set(values);
  const matched = new Set<string>();
  const slices = new TimeSlices();
  let steps = 0;
  // Only one pattern is compiled at a time, because each may cache megabytes of states.
  for (const text of new Set(patterns)) {
    if (slices.isExpired()) await slices.next();
    const pattern = await compile(option, text);
    steps += (text.length + (pattern?.instructions ?? 0)) * compileSteps;
    const instructions = pattern?.instructions ?? 0;
    for (const value of unmatched) steps += instructions * (value.length + 1);
    if (steps > matchStepsMax) throw tooManySteps(option, matchStepsMax, "in total");
    for (const value of pattern === null ? [] : unmatched) {
      if (instructions * value.length > valueStepsMax) {
        throw tooManySteps(option, valueStepsMax, `for the value ${abbreviate(value, 64)}`);
      }
      if (slices.isExpired()) await slices.next();
      if (!pattern?.test(value)) continue;
      matched.add(value);
      unmatched.delete(value);
    }
  }
  return matched;
}

/** Returns whether `text` is a regular expression. Throws ShoalError("invalid") if it is too large. */
export async function isValidPattern(option: string, text: string): Promise<boolean> {
  return (await compile(option, text)) !== null;
}

/** Compiles the pattern of a log search. Throws ShoalError("invalid"). */
export async function compileLinePattern(
  text: string,
  ignoresCase: boolean,
): Promise<(line: string) => boolean> {
  const pattern = await compile("grep", ignoresCase ? `(?i)${text}` : text);
  if (pattern !== null && text.length <= patternLengthMax) return pattern.test;
  const expected = `a regular expression (RE2 syntax) of at most ${patternLengthMax} characters`;
  throw failure("invalid", `invalid grep '${abbreviate(text, 64)}': expected ${expected}`);
}

interface Pattern {
  /** The maximum number of steps per character of a value. */
  readonly instructions: number;
  test(value: string): boolean;
}

/** Returns null if the text is not a regular expression. */
async function compile(option: string, text: string): Promise<Pattern | null> {
  const literal = literalPattern(text);
  if (literal !== null) return literal;
  const limitError = (reason: string) =>
    failure(
      "invalid",
      `invalid ${option} '${abbreviate(text, 64)}': the regular expression ${reason}`,
    );
  if (text.length > patternLengthMax)
    throw limitError(`has more than ${patternLengthMax} characters`);
  const tooLarge = `is too large; the limit is ${patternInstructionsMax} instructions, so use smaller repeat counts`;
  if (estimatedSize(text) > estimatedSizeMax) throw limitError(tooLarge);
  const re2 = await import("re2js");
  let compiled: RE2JS;
  try {
    compiled = re2.RE2JS.compile(text);
  } catch (error) {
    if (error instanceof re2.RE2JSException) return null;
    throw error;
  }
  const instructions = compiled.programSize();
  if (instructions > patternInstructionsMax) throw limitError(tooLarge);
  return { instructions, test: (value) => compiled.test(value) };
}

/** Most patterns are plain text with optional anchors, which does not need the library. */
function literalPattern(text: string): Pattern | null {
  const [, start, literal, end] = /^(\^?)([\w/:@=, -]*)(\$?)$/.exec(text) ?? [];
  if (literal === undefined) return null;
  const test = (value: string) => {
    if (start === "") return end === "" ? value.includes(literal) : value.endsWith(literal);
    return end === "" ? value.startsWith(literal) : value === literal;
  };
  return { instructions: 1, test };
}

/**
 * Estimates an upper bound for a pattern's size without parsing it. RE2 itself rejects nested
 * repetitions whose product exceeds 1,000.
 */
function estimatedSize(text: string): number {
  let repeats = 1;
  for (const [, min, max] of text.matchAll(/\{(\d+)(?:,(\d*))?\}/g)) {
    repeats = Math.min(1_000, repeats * Math.max(1, Number(max || min)));
  }
  return text.length * repeats;
}

function tooManySteps(option: string, limit: number, scope: string): Error {
  return failure(
    "invalid",
    `invalid ${option}: matching takes more than ${limit} steps ${scope}; use fewer or simpler regular expressions`,
  );
}
