// Runs a few short episodes of the soak test. `script/soak --simulator` runs many long ones.
import { expect, test } from "vitest";
import type { EpisodeResult } from "../soak/episode.ts";
import { describeFailure } from "../soak/report.ts";
import { runSimulatedEpisode, simulatedEdits, simulatedSteps } from "../soak/simulator/episode.ts";

const countMax = 6;
const runEpisode = (seed: number) =>
  runSimulatedEpisode({ seed, steps: { ...simulatedSteps, countMax } });

/** The first run of each seed, which the tests share. */
const firstRuns = new Map<number, Promise<EpisodeResult>>();
function runOnce(seed: number): Promise<EpisodeResult> {
  const run = firstRuns.get(seed) ?? runEpisode(seed);
  firstRuns.set(seed, run);
  return run;
}

test.each([7, 24])("the operator of seed %i finds no broken promise", async (seed) => {
  const result = await runOnce(seed);
  expect(describeFailure(result, "script/soak --simulator")).toBe("");
  expect(result.steps).toHaveLength(countMax);
  expect(result.counts.rows).toBeGreaterThan(0);
});

test("the same seed gives the same transcript twice", async () => {
  const first = await runOnce(24);
  expect(await runEpisode(24)).toEqual(first);
});

/** The first seed renames the database's service, the second its volume, and the third forgets a file. */
test.each([24, 9, 13])("the edits of seed %i break no promise", async (seed) => {
  const result = await runSimulatedEpisode({ seed, focus: "edits", steps: simulatedEdits });
  expect(describeFailure(result, "script/soak --simulator --focus edits")).toBe("");
  expect(result.steps).toHaveLength(simulatedEdits.countMax);
  expect(result.counts.rows).toBeGreaterThan(0);
});

test.each([
  { focus: "images", verbs: ["deploy", "prune-node", "prune-swarm", "archive-image"] },
  { focus: "projects", verbs: ["start-project", "edit-project", "follow-tag"] },
] as const)(
  "the theme $focus breaks no promise on nodes with image stores, and gives the same run twice",
  async ({ focus, verbs }) => {
    const steps = verbs.map((verb) => ({ verb, stack: "blog", seed: 1 }));
    const result = await runSimulatedEpisode({ seed: 1, focus, steps });
    expect(describeFailure(result, `script/soak --simulator --focus ${focus}`)).toBe("");
    expect(result.steps).toEqual(steps);
    expect(await runSimulatedEpisode({ seed: 1, focus, steps })).toEqual(result);
  },
);

test("a simulated swarm is restored from its repository after the loss of all nodes", async () => {
  const steps = { ...simulatedSteps, countMax: 5 };
  const result = await runSimulatedEpisode({
    seed: 11,
    focus: "swarm-backups",
    steps,
    hasDisaster: true,
  });
  expect(describeFailure(result, "script/soak --simulator --focus swarm-backups")).toBe("");
  expect(result.steps.map(({ verb }) => verb)).toContain("schedule-swarm-backups");
  expect(result.transcript.join("\n")).toContain("shoal swarm create --restore");
});
