// Verifies that a sample of a matrix covers each value, and that the seed decides the rest.
import { expect, test } from "vitest";
import { sampleMatrix } from "./sample.ts";

const [faults, nodes] = [[..."abcdefg"], [..."12345"]];
const cases = faults.flatMap((fault) => nodes.map((node) => fault + node));
const draw = (seed: number, required: string[] = []) => [
  ...sampleMatrix(cases, (one) => [...one], seed, required),
];
const seeds = Array.from({ length: 100 }, (_, seed) => seed);

test("a sample has each value, in as many cases as the longest axis has values", () => {
  for (const sample of seeds.map((seed) => draw(seed))) {
    expect(new Set(sample.join(""))).toEqual(new Set([...faults, ...nodes]));
    expect(sample).toHaveLength(faults.length);
  }
});

test("a seed repeats its sample, and the seeds together reach every case", () => {
  expect(draw(7)).toEqual(draw(7));
  expect(new Set(seeds.flatMap((seed) => draw(seed)))).toEqual(new Set(cases));
});

test("required cases are kept, and their values are not drawn again", () => {
  const sample = draw(1, ["a1", "a2"]);
  expect(sample.filter((one) => one.startsWith("a"))).toEqual(["a1", "a2"]);
  expect(sample).toHaveLength(faults.length + 1);
});

test("the same value on two axes counts twice", () => {
  expect(sampleMatrix(["ab", "ba"], (one) => [...one], 1).size).toBe(2);
});
