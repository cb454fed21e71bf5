/** Draws a few cases from a test matrix. */
import { createRandom } from "./random.ts";

/**
 * Returns `required` and as few other cases as a greedy search finds, so that each value of each
 * axis occurs. `valuesOf` returns the value of a case on each axis. The seed breaks the ties.
 */
export function sampleMatrix<Case>(
  cases: readonly Case[],
  valuesOf: (one: Case) => readonly string[],
  seed: number,
  required: readonly Case[] = [],
): ReadonlySet<Case> {
  const random = createRandom(seed, "matrix");
  const keysOf = (one: Case) => valuesOf(one).map((value, axis) => `${axis} ${value}`);
  const sample = new Set(required);
  for (;;) {
    const covered = new Set([...sample].flatMap(keysOf));
    const gainOf = (one: Case) => keysOf(one).filter((key) => !covered.has(key)).length;
    const gain = Math.max(0, ...cases.map(gainOf));
    if (gain === 0) return sample;
    sample.add(random.pick(cases.filter((one) => gainOf(one) === gain)));
  }
}
