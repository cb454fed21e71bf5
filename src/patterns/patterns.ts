/** Matches users' regular expressions in linear time. The syntax is that of Go (RE2), as in dockerd. */
import type { RE2JS } from "re2js";
import { abbreviate } from "../lib/abbreviate.ts";
import { failure } from "../lib/errors.ts";
import { TimeSlices } from "../lib/time-slices.ts";

/** Longest regular expression, in characters. Literal text has no limit. */
export const patternLengthMax = 1_024;
/** Most instructions of a compiled pattern. A counted repetition such as `a{100}` is written out. */
export const patternInstructionsMax = 4_000;
/** Most steps (instructions times characters) for one pattern and one value. */
export const valueStepsMax = 4_000_000;
/** Most steps for all patterns and values of one call. */
export const matchStepsMax = 200_000_000;
/** Largest estimate of a pattern's size for which the pattern is compiled at all. */
const estimateMax = 100_000;
/** The steps that compiling counts as, for each character and instruction of the pattern. */
const compileSteps = 1_000;

/**
 * Returns those of `values` in which at least one pattern is found. An invalid pattern matches nothing.
 * Throws ShoalError("invalid") past a limit; `what` names the option in the message.
 */
export async function matchingValues(
  what: string,
  patterns: Iterable<string>,
  values: Iterable<string>,
): Promise<ReadonlySet<string>> {
  const unmatched = new Set(values);
  const matched = new Set<string>();
  const slices = new TimeSlices();
  let steps = 0;
  // Only one pattern is compiled at a time, because each may cache megabytes of states.
  for (const text of new Set(patterns)) {
    if (slices.isOver()) await slices.next();
    const pattern = await compile(what, text);
    steps += (text.length + (pattern?.instructions ?? 0)) * compileSteps;
    const instructions = pattern?.instructions ?? 0;
    for (const value of unmatched) steps += instructions * (value.length + 1);
    if (steps > matchStepsMax) throw tooManySteps(what, matchStepsMax, "in total");
    for (const value of pattern === null ? [] : unmatched) {
      if (instructions * value.length > valueStepsMax) {
        throw tooManySteps(what, valueStepsMax, `for the value ${abbreviate(value, 64)}`);
      }
      if (slices.isOver()) await slices.next();
      if (!pattern?.test(value)) continue;
      matched.add(value);
      unmatched.delete(value);
    }
  }
  return matched;
}

/** Returns whether `text` is a regular expression. Throws ShoalError("invalid") if it is too large. */
export async function isPattern(what: string, text: string): Promise<boolean> {
  return (await compile(what, text)) !== null;
}

interface Pattern {
  /** The most steps that one character of a value takes. */
  readonly instructions: number;
  test(value: string): boolean;
}

/** Returns null if the text is not a regular expression. */
async function compile(what: string, text: string): Promise<Pattern | null> {
  const literal = literalPattern(text);
  if (literal !== null) return literal;
  const refusal = (why: string) =>
    failure("invalid", `invalid ${what} '${abbreviate(text, 64)}': the regular expression ${why}`);
  if (text.length > patternLengthMax) throw refusal(`has more than ${patternLengthMax} characters`);
  const tooLarge = `is too large; the limit is ${patternInstructionsMax} instructions, so use smaller repeat counts`;
  if (estimatedSize(text) > estimateMax) throw refusal(tooLarge);
  const re2 = await import("re2js");
  let compiled: RE2JS;
  try {
    compiled = re2.RE2JS.compile(text);
  } catch (error) {
    if (error instanceof re2.RE2JSException) return null;
    throw error;
  }
  const instructions = compiled.programSize();
  if (instructions > patternInstructionsMax) throw refusal(tooLarge);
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

/** An upper bound that needs no parsing. RE2 itself refuses nested repetitions whose product exceeds 1,000. */
function estimatedSize(text: string): number {
  let repeats = 1;
  for (const [, least, most] of text.matchAll(/\{(\d+)(?:,(\d*))?\}/g)) {
    repeats = Math.min(1_000, repeats * Math.max(1, Number(most || least)));
  }
  return text.length * repeats;
}

function tooManySteps(what: string, limit: number, scope: string): Error {
  return failure(
    "invalid",
    `invalid ${what}: matching takes more than ${limit} steps ${scope}; use fewer or simpler regular expressions`,
  );
}
