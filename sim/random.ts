/**
 * A seeded random number generator (sfc32, 128 bits of state). The same seed produces the same run.
 */
import { assert } from "../src/lib/assert.ts";
import type { Random } from "../src/lib/random.ts";

export interface SimRandom extends Random {
  /** Returns true with probability `perMille` / 1000. */
  chance(perMille: number): boolean;
  /** Returns a uniformly distributed integer in [from, to]. */
  between(from: number, to: number): number;
  pick<T>(items: readonly T[]): T;
  /** Creates an independent generator. Using it does not advance this one. */
  fork(name: string): SimRandom;
}

/** Creates a generator for `seed`, which can be any safe integer. */
export function createRandom(seed: number, name = ""): SimRandom {
  let a = 0x9e3779b9 ^ seed;
  let b = 0x243f6a88 ^ Math.floor(seed / 2 ** 32);
  let c = 0xb7e15162;
  let counter = 1;
  for (const char of name) c = Math.imul(c ^ char.charCodeAt(0), 0x01000193);

  function next(): number {
    const sum = (((a + b) | 0) + counter) | 0;
    counter = (counter + 1) | 0;
    a = b ^ (b >>> 9);
    b = (c + (c << 3)) | 0;
    c = (c << 21) | (c >>> 11);
    c = (c + sum) | 0;
    return sum >>> 0;
  }
  for (let round = 0; round < 15; round += 1) next();

  const below = (limit: number): number => {
    assert(
      Number.isSafeInteger(limit) && limit > 0,
      `the limit must be a positive integer, not ${limit}`,
    );
    // 53 random bits make the bias negligible for every limit that the simulator uses.
    return Math.floor(((next() * 2 ** 21 + (next() >>> 11)) / 2 ** 53) * limit);
  };
  const random: SimRandom = {
    below,
    id() {
      let text = "";
      while (text.length < 25)
        text += below(36 ** 5)
          .toString(36)
          .padStart(5, "0");
      return text;
    },
    chance: (perMille) => below(1000) < perMille,
    between: (from, to) => from + below(to - from + 1),
    pick(items) {
      assert(items.length > 0, "the list is not empty");
      return items[below(items.length)] as (typeof items)[number];
    },
    fork: (child) => createRandom(below(2 ** 52), child),
  };
  return random;
}
