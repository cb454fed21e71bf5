// Compares each kind of prediction with what the real managers and agents then do, on generated
// swarms. With SHOAL_LONG_TESTS=1 there are 500 of them. PREDICTION_SEEDS=FIRST-LAST selects others.
import { expect, test } from "vitest";
import { kinds } from "./episode.ts";
import { features } from "./features.ts";
import { judgeSeed } from "./proof.ts";

/**
 * Together, the first six swarms contain every feature twice. In 396 a task waits for the data on a
 * node that is lost, and in 491 a rebalance takes two rounds.
 */
const shortSeeds = [82, 93, 94, 141, 182, 256, 396, 491];
const range =
  process.env["PREDICTION_SEEDS"] ?? (process.env["SHOAL_LONG_TESTS"] === "1" ? "1-500" : null);
const [first = 0, last = 0] = range?.split("-").map(Number) ?? [];
const seeds =
  range === null ? shortSeeds : Array.from({ length: last - first + 1 }, (_, at) => first + at);
/**
 * The short run tolerates no difference. Among many swarms, a few outcomes depend on timing (see
 * "When timing decides" in docs/reference/predictions.md).
 */
const racesShareMax = range === null ? 0 : 0.02;
/** Fewer selected swarms need not contain every feature, and their share of races means nothing. */
const sampleSizeMin = 50;

test(`the predictions for ${seeds.length} swarms come true`, {
  timeout: 60_000 * seeds.length,
}, async () => {
  const counts = new Map<string, number>(
    [...kinds, ...features, "equal", "race", "wrong"].map((key) => [key, 0]),
  );
  for (const seed of seeds) {
    for (const [position, { kind, predicted, actual, verdict, features: found }] of (
      await judgeSeed(seed)
    ).entries()) {
      if (verdict === "wrong")
        expect.soft(predicted, `seed ${seed}, command ${position}: ${kind}`).toEqual(actual);
      if (range !== null && verdict !== "equal")
        process.stdout.write(`${verdict}: seed ${seed}, command ${position}: ${kind}\n`);
      // A command without any effect proves nothing about its kind.
      for (const key of [verdict, ...found, ...(actual.length > 0 ? [kind] : [])]) {
        counts.set(key, (counts.get(key) ?? 0) + 1);
      }
    }
  }
  if (range !== null) process.stdout.write(`${JSON.stringify(Object.fromEntries(counts))}\n`);
  if (range !== null && seeds.length < sampleSizeMin) return;
  expect(
    [...kinds, ...features].filter((key) => counts.get(key) === 0),
    "what decided no case",
  ).toEqual([]);
  expect(counts.get("race")).toBeLessThanOrEqual(racesShareMax * (counts.get("equal") ?? 0));
});
