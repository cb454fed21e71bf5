// Verifies that the seed fully determines a run, by running two seeds twice in one process.
import { expect, test } from "vitest";
import { fullChaos } from "./scenarios/all.ts";
import { runSeed } from "./simulation.ts";

test("the same seed reproduces a run, and a different seed produces a different run", async () => {
  const [first, other] = [await runSeed(2, fullChaos), await runSeed(5, fullChaos)];
  expect(await runSeed(2, fullChaos)).toEqual(first);
  expect(await runSeed(5, fullChaos)).toEqual(other);
  expect(other.traceHash).not.toBe(first.traceHash);
  expect(Math.min(first.events, other.events)).toBeGreaterThan(1_000);
});
