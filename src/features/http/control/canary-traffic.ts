/** Compares the responses of canaries with those of the other tasks of their service. */
import type { CanaryTraffic } from "../../../model/service.ts";
import { errorRate, formatRate, measureEvidence, noTally, type Tally } from "./tally.ts";

export interface CanaryTally {
  /** All requests that the canaries have answered. */
  readonly served: number;
  /** The recent responses of each version. */
  readonly canary: Tally;
  readonly stable: Tally;
}

export const emptyTally: CanaryTally = { served: 0, canary: noTally, stable: noTally };

/** Earlier responses lose weight beyond this many, so that a canary that fails late is noticed. */
const recentRequestsMax = 1_000;
/** Canaries fail only with this many errors, and an error rate that is higher by this much. */
export const canaryErrorsMin = 5;
export const errorRateMargin = 0.01;
/**
 * The bound for the statistic of a G-test, which equal rates exceed in about 1 of 250,000
 * comparisons. It is this high because the rates are compared after every report.
 */
const evidenceMin = 20;

export function addResponses(tally: CanaryTally, isCanary: boolean, added: Tally): CanaryTally {
  const add = ({ requests, errors }: Tally): Tally => ({
    requests: requests + added.requests,
    errors: errors + added.errors,
  });
  if (!isCanary) return { ...tally, stable: add(tally.stable) };
  // Both tallies lose the same weight. They then cover the same time, so that an outage of a
  // database raises both rates equally.
  const weight = Math.min(1, recentRequestsMax / tally.canary.requests);
  const scale = ({ requests, errors }: Tally) => ({
    requests: requests * weight,
    errors: errors * weight,
  });
  const served = tally.served + added.requests;
  return { served, canary: add(scale(tally.canary)), stable: scale(tally.stable) };
}

export function judgeCanaries({
  served,
  canary,
  stable,
}: CanaryTally): Omit<CanaryTraffic, "specVersion"> {
  const [canaryRate, stableRate] = [errorRate(canary), errorRate(stable)];
  const difference = canaryRate - stableRate;
  if (difference <= errorRateMargin) return { served, verdict: "good", comparison: "" };
  const evidence = measureEvidence(canary, stable);
  const isBeyondChance = stable.requests === 0 || evidence >= evidenceMin;
  const others =
    stable.requests === 0
      ? "the other tasks got none"
      : `the other tasks failed ${formatRate(stableRate)}`;
  return {
    served,
    verdict: canary.errors >= canaryErrorsMin && isBeyondChance ? "bad" : "doubtful",
    comparison: `the canaries answered ${formatRate(canaryRate)} of ${Math.round(canary.requests)} requests with a 5xx status, and ${others}`,
  };
}
