/**
 * Matches patterns with `*` and `?`. The time is bounded by the product of text and pattern length,
 * so a malicious pattern cannot block the daemon.
 */
import type { WorkBudget } from "../../lib/work-budget.ts";

/**
 * One element of a pattern: `run` matches any sequence of characters, and `one` matches a single
 * character.
 */
export type PatternToken =
  | { readonly kind: "run" }
  | { readonly kind: "one"; readonly matches: (char: string) => boolean; readonly steps?: number };

export const anySequence: PatternToken = { kind: "run" };
export const anyCharacter: PatternToken = { kind: "one", matches: () => true };

/** Returns a token that matches only `char`. */
export function literal(char: string): PatternToken {
  return { kind: "one", matches: (other) => other === char };
}

/**
 * Returns the end positions of all matches that begin at `start`, in ascending order. If
 * `isUnanchored` is true, matches may also begin after `start`.
 */
export function matchEnds(
  pattern: readonly PatternToken[],
  text: readonly string[],
  start: number,
  budget: WorkBudget,
  isUnanchored = false,
): readonly number[] {
  const ends: number[] = [];
  // One flag per pattern position, set if the text read so far can reach that position.
  const reached: boolean[] = new Array(pattern.length + 1).fill(false);
  reached[0] = true;
  for (let textIndex = start; ; textIndex++) {
    budget.spend(reached.length);
    // A `*` may match nothing.
    for (let patternIndex = 0; patternIndex < pattern.length; patternIndex++) {
      if (reached[patternIndex] && pattern[patternIndex]?.kind === "run")
        reached[patternIndex + 1] = true;
    }
    if (reached[pattern.length]) ends.push(textIndex);
    const char = text[textIndex];
    if (char === undefined || !reached.includes(true)) return ends;
    reached[pattern.length] = false;
    for (let patternIndex = pattern.length - 1; patternIndex >= 0; patternIndex--) {
      const token = pattern[patternIndex];
      if (!reached[patternIndex] || token?.kind !== "one") continue;
      reached[patternIndex] = false;
      if (token.matches(char)) reached[patternIndex + 1] = true;
    }
    if (isUnanchored) reached[0] = true;
  }
}

/** Returns true if the pattern matches all of `chars`. Backtracks only to the most recent `*`. */
export function matchesWhole(
  pattern: readonly PatternToken[],
  chars: readonly string[],
  budget: WorkBudget,
): boolean {
  let patternIndex = 0;
  let retryPatternIndex = -1;
  let retryTextIndex = 0;
  for (let textIndex = 0; textIndex < chars.length;) {
    const token = pattern[patternIndex];
    budget.spend(token?.kind === "one" ? (token.steps ?? 1) : 1);
    if (token?.kind === "run") {
      retryPatternIndex = ++patternIndex;
      retryTextIndex = textIndex;
    } else if (token?.matches(chars[textIndex] ?? "")) {
      patternIndex += 1;
      textIndex += 1;
    } else if (retryPatternIndex < 0) return false;
    else {
      patternIndex = retryPatternIndex;
      textIndex = ++retryTextIndex;
    }
  }
  while (pattern[patternIndex]?.kind === "run") patternIndex += 1;
  return patternIndex === pattern.length;
}
