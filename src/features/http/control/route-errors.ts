/** Decides from the responses of a route whether it keeps failing, and when it has recovered. */
import { failingRateMin } from "../model/traffic.ts";
import { addTallies, errorRate, noTally, type Tally } from "./tally.ts";

const periodMs = 10_000;
/** A busy route fails with `failingRateMin` and this many errors, in this many periods. */
const errorsMin = 30;
const badPeriodsMin = 4;
/** The recent responses are those of this many periods with requests, and at least this many. */
const recentPeriodsMin = 6;
const recentRequestsMin = 100;
/** A quiet route fails with this many errors in a row, over at least this time. */
const streakErrorsMin = 10;
const streakMsMin = 30_000;
/** An error rate below this is calm. The gap to `failingRateMin` keeps the state from flapping. */
const calmRateMax = 0.1;
/** A route has recovered if it was calm for one of these times, with that many requests. */
const recoveries: readonly (readonly [calmMs: number, requests: number])[] = [
  [30_000, 10],
  [5 * 60_000, 3],
  [24 * 3_600_000, 0],
];

/** The responses since a route's errors began. All times are monotonic. */
export interface ErrorSpell {
  /** The recent periods with requests, newest first. */
  readonly periods: readonly (Tally & { readonly number: number })[];
  readonly streak: { readonly since: number; readonly errors: number } | null;
  /** The time of the last report that was not calm, and the requests since then. */
  readonly calmSince: number;
  readonly calmRequests: number;
}

export function beginSpell(at: number): ErrorSpell {
  return { periods: [], streak: null, calmSince: at, calmRequests: 0 };
}

export function isCalm(tally: Tally): boolean {
  return errorRate(tally) < calmRateMax;
}

export function extendSpell(spell: ErrorSpell, added: Tally, at: number): ErrorSpell {
  const number = Math.floor(at / periodMs);
  const current = spell.periods.find((period) => period.number === number);
  const newest = { number, ...addTallies(current ?? noTally, added) };
  const periods = [newest];
  let { requests } = newest;
  for (const period of spell.periods) {
    if (periods.length >= recentPeriodsMin && requests >= recentRequestsMin) break;
    if (period === current) continue;
    periods.push(period);
    requests += period.requests;
  }
  const { since, errors } = spell.streak ?? { since: at, errors: 0 };
  // A report with a few requests cannot show a low rate, so the recent ones are considered too.
  const staysCalm = isCalm(added) || (isCalm(sum(periods)) && added.errors <= 2);
  return {
    periods,
    streak: added.errors === added.requests ? { since, errors: errors + added.errors } : null,
    calmSince: staysCalm ? spell.calmSince : at,
    calmRequests: staysCalm ? spell.calmRequests + added.requests : 0,
  };
}

/** Returns the responses that show that the route keeps failing, or null. */
export function findFailure({ periods, streak }: ErrorSpell, at: number): Tally | null {
  if (streak && streak.errors >= streakErrorsMin && at - streak.since >= streakMsMin) {
    return { requests: streak.errors, errors: streak.errors };
  }
  const isBad = (tally: Tally) => errorRate(tally) >= failingRateMin;
  const recent = sum(periods);
  const isLasting = periods.filter(isBad).length >= badPeriodsMin;
  return isLasting && isBad(recent) && recent.errors >= errorsMin ? recent : null;
}

export function hasEnded({ calmSince, calmRequests }: ErrorSpell, at: number): boolean {
  return recoveries.some(([ms, requests]) => at - calmSince >= ms && calmRequests >= requests);
}

function sum(tallies: readonly Tally[]): Tally {
  return tallies.reduce((total, tally) => addTallies(total, tally), noTally);
}

/** Returns true if the spell was only a stray error or two, which must not date a later failure. */
export function wasStray({ periods, calmRequests }: ErrorSpell): boolean {
  return calmRequests >= 10 && sum(periods).errors <= 2;
}
