/**
 * Judges an update without canaries, or after their promotion, by the responses of its service. The
 * proxies do not count by task, so the error rate is compared with that before the update, and with
 * the share of new tasks.
 */
import {
  addTallies,
  errorRate,
  formatRate,
  measureEvidence,
  noTally,
  type Tally,
} from "./tally.ts";

/** An update fails only with this many additional errors. */
const errorsMin = 5;
/** The new tasks must fail at least this share of their requests more than the old ones did. */
const excessRateMin = 0.1;
/** The old tasks are taken to fail too if their error rate must have risen by this much. */
const sharedRateMin = 0.25;
/** Equal rates exceed this bound of the G-test in about 1 of 600 comparisons. */
const evidenceMin = 10;
/** The proxies report every 2 s, so the reports of this time may also cover an earlier state. */
export const reportLagMs = 3_000;
/** The counted errors must be this far apart, which takes two reports of a proxy. */
const errorSpanMsMin = 1_500;

/** The responses of a service before an update. */
export interface History {
  /** About the last 200 responses. */
  readonly usual: Tally;
  /** About the last 10. */
  readonly latest: Tally;
}
export const noHistory: History = { usual: noTally, latest: noTally };

/** The errors of a suspected update are not usual, so that its next attempt is judged as well. */
export function remember({ usual, latest }: History, added: Tally, isUsual: boolean): History {
  return {
    usual: isUsual ? addTallies(usual, added, 200) : usual,
    latest: addTallies(latest, added, 10),
  };
}

/** Returns null if nothing can be compared, because no response is known or errors were rising. */
export function selectBaseline({ usual, latest }: History): Tally | null {
  const isRising = latest.errors >= 1.5 && errorRate(latest) > errorRate(usual) + excessRateMin;
  return usual.requests === 0 || isRising ? null : usual;
}

/** The responses since the error rate rose. */
interface Suspicion extends Tally {
  /** Earlier reports are not counted, because they mix the times before and after the rise. */
  readonly countsFrom: number;
  /** The requests that the new tasks got, if each task got an equal share. */
  readonly newRequests: number;
  readonly firstErrorAt: number | null;
}

export interface Trial {
  readonly baseline: Tally;
  readonly suspicion: Suspicion | null;
  /** The numbers in words, once the update has failed. */
  readonly failure: string | null;
}

export interface Observation extends Tally {
  /** A monotonic time. */
  readonly at: number;
  /** The share of the ready tasks that have the new spec. */
  readonly newShare: number;
  /** True if errors are expected, because the service or its database has just had no task. */
  readonly isExcused: boolean;
  /** True if errors count although old tasks seem to have them too, as they do while a node is lost. */
  readonly isStrict?: boolean;
}

export function advanceTrial(trial: Trial, seen: Observation, maxFailureRatio: number): Trial {
  const { baseline, suspicion: before, failure } = trial;
  if (failure !== null) return trial;
  const usualRate = errorRate(baseline);
  const rateMax = Math.max(excessRateMin, maxFailureRatio);
  const countExcess = ({ requests, errors }: Tally) => errors - usualRate * requests;
  if (before === null) {
    if (countExcess(seen) <= rateMax * seen.newShare * seen.requests) return trial;
    const countsFrom = seen.at + reportLagMs;
    return { ...trial, suspicion: { ...noTally, countsFrom, newRequests: 0, firstErrorAt: null } };
  }
  if (seen.isExcused || seen.at < before.countsFrom) return trial;
  const suspicion = {
    ...before,
    ...addTallies(before, seen),
    newRequests: before.newRequests + seen.newShare * seen.requests,
    firstErrorAt: before.firstErrorAt ?? (seen.errors > 0 ? seen.at : null),
  };
  const { requests, errors, newRequests, firstErrorAt } = suspicion;
  if (countExcess(suspicion) <= rateMax * newRequests) {
    return { ...trial, suspicion: isEnough(newRequests, errors) ? null : suspicion };
  }
  // Even if the new tasks have failed every request, the old ones have failed the rest.
  const oldErrors = errors - newRequests;
  if (!seen.isStrict && oldErrors > (usualRate + sharedRateMin) * (requests - newRequests)) {
    if (oldErrors < errorsMin) return { ...trial, suspicion };
    return { baseline: { requests, errors }, suspicion: null, failure: null };
  }
  const hasFailed =
    seen.errors > 0 &&
    seen.at - (firstErrorAt ?? seen.at) >= errorSpanMsMin &&
    countExcess(suspicion) >= errorsMin &&
    measureEvidence(suspicion, baseline) >= evidenceMin;
  return { baseline, suspicion, failure: hasFailed ? compare(suspicion, baseline) : null };
}

/** Whether the version of a paused update works again, as after the end of an outage. */
export interface Recovery {
  /** The recent responses since the error rate was last too high. */
  readonly calm: Tally;
  /** The numbers in words, or null while the version works. */
  readonly failure: string | null;
}

export function advanceRecovery(
  { calm: before, failure }: Recovery,
  seen: Tally & Pick<Observation, "newShare">,
  baseline: Tally,
  maxFailureRatio: number,
): Recovery {
  const calm = addTallies(before, seen, Math.ceil(100 / seen.newShare));
  const newRequests = seen.newShare * calm.requests;
  const excess = calm.errors - errorRate(baseline) * calm.requests;
  if (excess > Math.max(excessRateMin, maxFailureRatio) * newRequests) {
    return { calm: noTally, failure: failure ?? compare(calm, baseline) };
  }
  return { calm, failure: isEnough(newRequests, calm.errors) ? null : failure };
}

/** Returns whether the new tasks have answered enough requests to show that they work. */
function isEnough(newRequests: number, errors: number): boolean {
  return newRequests >= (errors === 0 ? 10 : 50);
}

function compare(seen: Tally, baseline: Tally): string {
  const count = `${Math.round(seen.errors)} of ${Math.round(seen.requests)} requests got a 5xx status (${formatRate(errorRate(seen))})`;
  if ("isAssumed" in baseline) return count;
  return `${count}, compared with ${formatRate(errorRate(baseline))} before the update`;
}
