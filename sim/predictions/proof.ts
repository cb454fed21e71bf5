/** Judges the predictions for one generated swarm. */
import { isDeepStrictEqual } from "node:util";
import { type Comparison, runEpisode } from "./episode.ts";

/** How many other timings of the nodes are tried for a command whose outcome differs. */
const timingsMax = 100;

/**
 * - `equal`: The prediction is the outcome with nodes that take the average time for their work.
 * - `race`: The real outcome depends on the nodes' timing, and the prediction is that of another one.
 * - `wrong`: No timing had the predicted outcome.
 */
export type Verdict = "equal" | "race" | "wrong";

export async function judgeSeed(
  seed: number,
): Promise<readonly (Comparison & { verdict: Verdict })[]> {
  const judged = [];
  for (const [position, comparison] of (await runEpisode(seed)).entries()) {
    judged.push({ ...comparison, verdict: await judge(seed, position, comparison) });
  }
  return judged;
}

async function judge(
  seed: number,
  position: number,
  { predicted, actual }: Comparison,
): Promise<Verdict> {
  if (isDeepStrictEqual(predicted, actual)) return "equal";
  for (let timing = 1; timing <= timingsMax; timing += 1) {
    const repeated = (await runEpisode(seed, { position, seed: timing })).at(-1);
    if (isDeepStrictEqual(predicted, repeated?.actual)) return "race";
  }
  return "wrong";
}
