import { expect, test } from "vitest";
import type { EpisodeResult, Step } from "./episode.ts";
import { BrokenPromise } from "./promises.ts";
import { shrink } from "./shrink.ts";

const aFailure = (steps: readonly Step[]): EpisodeResult => ({
  seed: 1,
  steps,
  broken: new BrokenPromise("writes", "acknowledged rows are lost"),
  transcript: [],
  counts: { commands: 0, rows: 0, requests: 0 },
});
const failure = aFailure(
  Array.from({ length: 30 }, (_, seed) => ({
    verb: "deploy",
    stack: seed % 4 === 0 ? "blog" : "shop",
    seed,
  })),
);

/** Shrinks a failure that needs the steps with these seeds, and returns the remaining seeds. */
async function shrinkTo(needed: readonly number[], replaysMax = Number.POSITIVE_INFINITY) {
  let replays = 0;
  const replay = async (steps: readonly Step[]) => {
    replays += 1;
    return needed.every((seed) => steps.some((step) => step.seed === seed))
      ? aFailure(steps)
      : null;
  };
  const { steps } = await shrink(failure, replay, () => replays < replaysMax);
  return { seeds: steps.map(({ seed }) => seed), replays };
}

test.each([[[29]], [[1, 2, 3]], [[0, 13, 29]], [[4, 9, 10, 17, 28]]])(
  "shrinking finds the steps %j that the failure needs",
  async (needed) => expect((await shrinkTo(needed)).seeds).toEqual(needed),
);

test("shrinking that runs out of time returns steps that still fail", async () => {
  const { seeds, replays } = await shrinkTo([1, 29], 2);
  expect(replays).toBe(2);
  expect(seeds).toEqual(expect.arrayContaining([1, 29]));
  expect(seeds.length).toBeLessThan(failure.steps.length);
});
