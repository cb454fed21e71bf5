/** Compares the responses of canaries with those of the other tasks of their service. */
import type { CanaryTraffic } from "../../model/service.ts";

export interface Tally {
  readonly requests: number;
  readonly errors: number;
}
export interface CanaryTally {
  /** All requests that the canaries have answered. */
  readonly served: number;
  /** The recent responses of each version. */
  readonly canary: Tally;
  readonly stable: Tally;
}

const noTally: Tally = { requests: 0, errors: 0 };
export const emptyTally: CanaryTally = { served: 0, canary: noTally, stable: noTally };

/** Earlier responses lose weight beyond this many, so that a canary that fails late is noticed. */
const recentRequestsMax = 1_000;
/** Canaries fail only with this many errors, and an error rate that is higher by this much. */
export const canaryErrorsMin = 5;
export const errorRateMargin = 0.01;
/** The rates are compared after every report, so a difference must be far beyond chance. */
const standardErrorsMin = 4;

export function addResponses(tally: CanaryTally, isCanary: boolean, added: Tally): CanaryTally {
  const add = ({ requests, errors }: Tally, weight: number): Tally => ({
    requests: requests * weight + added.requests,
    errors: errors * weight + added.errors,
  });
  const weigh = ({ requests }: Tally, max: number) => (requests > max ? max / requests : 1);
  if (!isCanary) {
    // Both tallies cover about the same time, down to a share of 5%.
    return { ...tally, stable: add(tally.stable, weigh(tally.stable, 20 * recentRequestsMax)) };
  }
  const canary = add(tally.canary, weigh(tally.canary, recentRequestsMax));
  return { ...tally, served: tally.served + added.requests, canary };
}

export function judgeCanaries({
  served,
  canary,
  stable,
}: CanaryTally): Omit<CanaryTraffic, "specVersion"> {
  const [canaryRate, stableRate] = [errorRate(canary), errorRate(stable)];
  const difference = canaryRate - stableRate;
  if (difference <= errorRateMargin) return { served, verdict: "good", comparison: "" };
  const pooled = (canary.errors + stable.errors) / (canary.requests + stable.requests);
  const variance = pooled * (1 - pooled) * (1 / canary.requests + 1 / stable.requests);
  const isBeyondChance =
    stable.requests === 0 || difference >= standardErrorsMin * Math.sqrt(variance);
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

function errorRate({ requests, errors }: Tally): number {
  return requests === 0 ? 0 : errors / requests;
}

function formatRate(rate: number): string {
  return `${Number((100 * rate).toFixed(1))}%`;
}
