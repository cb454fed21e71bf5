/** Counts of requests and of their errors, and the comparison of two such counts. */

export interface Tally {
  readonly requests: number;
  readonly errors: number;
}

export const noTally: Tally = { requests: 0, errors: 0 };

/** Beyond `requestsMax`, the responses lose weight, and the earlier ones lose it first. */
export function addTallies(earlier: Tally, added: Tally, requestsMax: number = Infinity): Tally {
  const limit = (tally: Tally, max: number): Tally =>
    tally.requests <= max ? tally : { requests: max, errors: max * errorRate(tally) };
  const recent = limit(added, requestsMax);
  const kept = limit(earlier, requestsMax - recent.requests);
  return { requests: kept.requests + recent.requests, errors: kept.errors + recent.errors };
}

/** Returns the statistic of a G-test, which grows with the evidence that the error rates differ. */
export function measureEvidence(a: Tally, b: Tally): number {
  return 2 * (logLikelihood(a) + logLikelihood(b) - logLikelihood(addTallies(a, b)));
}

/** Returns the logarithm of the probability of these responses at their own error rate. */
function logLikelihood({ requests, errors }: Tally): number {
  const term = (count: number) => (count > 0 ? count * Math.log(count / requests) : 0);
  return term(errors) + term(requests - errors);
}

export function errorRate({ requests, errors }: Tally): number {
  return requests === 0 ? 0 : errors / requests;
}

export function formatRate(rate: number): string {
  return `${Number((100 * rate).toFixed(1))}%`;
}
