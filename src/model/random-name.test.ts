/**
 * Checks that generated names have Docker's format and are not in use. A counter replaces the
 * random source.
 */
import { expect, test } from "vitest";
import { randomName } from "./random-name.ts";

function counting() {
  let next = 0;
  return { below: (limit: number) => next++ % limit };
}

test("names have Docker's format and differ from each other", () => {
  const random = counting();
  const names = new Set<string>();
  for (let made = 0; made < 2_000; made += 1) {
    const name = randomName(random, (taken) => names.has(taken));
    expect(name).toMatch(/^[a-z]+_[a-z]+\d*$/);
    names.add(name);
  }
  expect(names.size).toBe(2_000);
});

test("a name in use is skipped, and a number is appended when many are in use", () => {
  const first = randomName(counting(), () => false);
  expect(first).toMatch(/^[a-z]+_[a-z]+$/);
  expect(randomName(counting(), (name) => name === first)).not.toBe(first);
  expect(randomName(counting(), (name) => !/\d/.test(name))).toMatch(/^[a-z]+_[a-z]+\d+$/);
});
