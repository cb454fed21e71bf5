// Runs a few short episodes of the soak test. `script/soak --simulator` runs many long ones.
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { describeFailure } from "../soak/report.ts";
import { runSimulatedEpisode, simulatedSteps } from "../soak/simulator/episode.ts";

const countMax = 6;
const runEpisode = (seed: number) =>
  runSimulatedEpisode({ seed, steps: { ...simulatedSteps, countMax } });

// The API ends a time slice by the real clock, so a busy host would pause requests at other points.
beforeAll(() => void vi.useFakeTimers({ toFake: ["performance"] }));
afterAll(() => void vi.useRealTimers());

test.each([7, 24])("the operator of seed %i finds no broken promise", async (seed) => {
  const result = await runEpisode(seed);
  expect(describeFailure(result, "script/soak --simulator")).toBe("");
  expect(result.counts.rows).toBeGreaterThan(0);
});

test("the same seed gives the same transcript twice", async () => {
  const first = await runEpisode(41);
  expect(first.broken).toBeNull();
  expect(first.steps).toHaveLength(countMax);
  expect(await runEpisode(41)).toEqual(first);
});
