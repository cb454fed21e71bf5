// Verifies that no invariant is violated in the full-chaos scenario. Runs SIM_SEEDS seeds starting
// at SIM_FROM (by default 20 from 1).
import { expect, test } from "vitest";
import { fullChaos } from "./scenarios/all.ts";
import { runSeed } from "./simulation.ts";

const count = Number(process.env["SIM_SEEDS"] ?? 20);
const from = Number(process.env["SIM_FROM"] ?? 1);
const seeds = Array.from({ length: count }, (_, at) => from + at);

test.each(seeds)("seed %i passes", async (seed) => {
  const result = await runSeed(seed, fullChaos);
  expect(
    result.violation,
    `reproduce: script/sim --scenario full-chaos --from ${seed} --seeds 1`,
  ).toBeNull();
  expect(result.entries).toBeGreaterThan(0);
  expect(result.reads).toBeGreaterThan(0);
});
