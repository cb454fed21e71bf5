// Verifies that the seed fully determines a run, by running one seed twice in a process with a
// different seed in between.
import { expect, test } from "vitest";
import { runRaftSeed } from "./simulation.ts";

test.each([3, 11, 40])("seed %i produces the same run twice", async (seed) => {
  const traceLines: string[] = [];
  const first = await runRaftSeed(seed);
  const other = await runRaftSeed(seed + 1);
  const second = await runRaftSeed(seed, (at, description) =>
    traceLines.push(`${at} ${description}`),
  );
  expect(second).toEqual(first);
  expect(other.traceHash).not.toBe(first.traceHash);
  expect(traceLines.length).toBeGreaterThan(1_000);
});
