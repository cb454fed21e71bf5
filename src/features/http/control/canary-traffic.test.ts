import { expect, test } from "vitest";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { addResponses, emptyTally, judgeCanaries } from "./canary-traffic.ts";

interface Scenario {
  readonly percent: number;
  /** The number of requests between two verdicts. */
  readonly batch: number;
  readonly requests: number;
  /** Returns the error rate when this many requests have been sent. */
  rate(isCanary: boolean, sent: number): number;
}

/** Returns the number of requests that the canaries had served at their abort, for each aborted run. */
function listAborts(runs: number, { percent, batch, requests, rate }: Scenario): number[] {
  return Array.from({ length: runs }, (_, seed) => {
    const random = createTestRandom(seed);
    let tally = emptyTally;
    for (let sent = 0; sent < requests; sent += batch) {
      for (const isCanary of [true, false]) {
        const count = (batch * (isCanary ? percent : 100 - percent)) / 100;
        const threshold = 1e6 * rate(isCanary, sent);
        let errors = 0;
        for (let n = 0; n < count; n++) if (random.below(1e6) < threshold) errors++;
        tally = addResponses(tally, isCanary, { requests: count, errors });
      }
      if (judgeCanaries(tally).verdict === "bad") return [tally.served];
    }
    return [];
  }).flat();
}

test.each([0.005, 0.02, 0.3].flatMap((rate) => [5, 50].map((percent) => [rate, percent] as const)))(
  "an equal error rate of %d aborts none of 1,000 canaries with %d percent",
  (rate, percent) => {
    expect(listAborts(1_000, { percent, batch: 20, requests: 4_000, rate: () => rate })).toEqual(
      [],
    );
  },
);

test.each([1, 5, 50, 90])(
  "an outage of both versions aborts no canary with %d percent",
  (percent) => {
    const rate = (_: boolean, sent: number) => (sent >= 40_000 && sent < 50_000 ? 0.9 : 0.001);
    expect(listAborts(5, { percent, batch: 100, requests: 150_000, rate })).toEqual([]);
  },
);

test.each([
  { canary: 1, stable: 0, percent: 5, servedMax: 5 },
  { canary: 1, stable: 0.05, percent: 50, servedMax: 30 },
  { canary: 0.2, stable: 0.01, percent: 5, servedMax: 150 },
  { canary: 0.05, stable: 0, percent: 25, servedMax: 500 },
])("every canary that fails $canary against $stable is aborted", (row) => {
  const rate = (isCanary: boolean) => (isCanary ? row.canary : row.stable);
  const aborts = listAborts(200, { percent: row.percent, batch: 20, requests: 10_000, rate });
  expect(aborts).toHaveLength(200);
  expect(Math.max(...aborts)).toBeLessThanOrEqual(row.servedMax);
});

test("a canary that fails late is aborted soon after", () => {
  const rate = (isCanary: boolean, sent: number) => (isCanary && sent >= 200_000 ? 0.2 : 0);
  const [served] = listAborts(1, { percent: 50, batch: 100, requests: 300_000, rate });
  expect(served).toBeLessThan(100_200);
});

test.each([
  ["good", [0, 0], [100, 0], ""],
  ["good", [1_000, 10], [1_000, 0], ""],
  ["good", [100, 20], [100, 50], ""],
  [
    "doubtful",
    [4, 4],
    [1_000, 0],
    "100% of 4 requests with a 5xx status, and the other tasks failed 0%",
  ],
  ["doubtful", [10, 5], [1, 0], "50% of 10"],
  ["bad", [5, 5], [0, 0], "the other tasks got none"],
] as const)("the verdict is %s for %j against %j", (verdict, canary, stable, words) => {
  const toTally = ([requests, errors]: readonly [number, number]) => ({ requests, errors });
  expect(judgeCanaries({ served: 7, canary: toTally(canary), stable: toTally(stable) })).toEqual({
    served: 7,
    verdict,
    comparison: expect.stringContaining(words),
  });
});
