/** Patterns with `*` and `?`, matched in time that grows with text and pattern alone: a hostile one cannot hold the daemon. */
import type { WorkBudget } from "../../lib/work-budget.ts";

/** One part of a pattern. */
export type Part =
  | { readonly kind: "run" }
  | { readonly kind: "one"; readonly fits: (char: string) => boolean; readonly steps?: number };

export const run: Part = { kind: "run" };
export const anyOne: Part = { kind: "one", fits: () => true };

/** The part that fits `char` alone. */
export function literal(char: string): Part {
  return { kind: "one", fits: (other) => other === char };
}

/** The ends of all matches that begin at `start`, nearest first; with `floating` also of those that begin later. */
export function matchEnds(
  pattern: readonly Part[],
  text: readonly string[],
  start: number,
  budget: WorkBudget,
  floating = false,
): readonly number[] {
  const ends: number[] = [];
  // One flag for each position in the pattern that the text so far can have led to.
  const reached: boolean[] = new Array(pattern.length + 1).fill(false);
  reached[0] = true;
  for (let at = start; ; at++) {
    budget.spend(reached.length);
    // A `*` may match nothing.
    for (let place = 0; place < pattern.length; place++) {
      if (reached[place] && pattern[place]?.kind === "run") reached[place + 1] = true;
    }
    if (reached[pattern.length]) ends.push(at);
    const char = text[at];
    if (char === undefined || !reached.includes(true)) return ends;
    reached[pattern.length] = false;
    for (let place = pattern.length - 1; place >= 0; place--) {
      const part = pattern[place];
      if (!reached[place] || part?.kind !== "one") continue;
      reached[place] = false;
      if (part.fits(char)) reached[place + 1] = true;
    }
    if (floating) reached[0] = true;
  }
}

/** Returns whether the pattern matches all of `chars`. Only the latest `*` is ever retried. */
export function matchesWhole(
  pattern: readonly Part[],
  chars: readonly string[],
  budget: WorkBudget,
): boolean {
  let place = 0;
  let retryPlace = -1;
  let retryAt = 0;
  for (let at = 0; at < chars.length; ) {
    const part = pattern[place];
    budget.spend(part?.kind === "one" ? (part.steps ?? 1) : 1);
    if (part?.kind === "run") {
      retryPlace = ++place;
      retryAt = at;
    } else if (part?.fits(chars[at] ?? "")) {
      place += 1;
      at += 1;
    } else if (retryPlace < 0) return false;
    else {
      place = retryPlace;
      at = ++retryAt;
    }
  }
  while (pattern[place]?.kind === "run") place += 1;
  return place === pattern.length;
}
