/**
 * Why a wall clock is not trusted. Nothing may be signed or deleted by age on such a clock.
 * `manager/dispatcher/clock-offsets.ts` judges the leader's clock, and `daemon/conditions/node-clock.ts`
 * that of a node.
 */
import type { Clock, ClockDoubt, InstantMs } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";

/**
 * @limit Services and the swarm: Error of a trusted clock, in milliseconds. Beyond it, no site's
 * certificate is replaced, and nothing is removed by age.
 *
 * It is larger than the limit of the condition `clock-offset`, so that a clock that merely drifts
 * is reported long before it stops anything.
 */
export const clockErrorMsMax = 60_000;

/**
 * @limit Services and the swarm: Error of a manager's clock for the certificates of nodes and users,
 * in milliseconds. Beyond it, that manager signs none.
 *
 * These certificates are backdated by an hour, so a smaller error does no harm.
 */
const signingErrorMsMax = 1_800_000;

/** Returns null while the clock is trusted. Ask again before each step, because a clock can jump. */
export type FindClockDoubt = () => ClockDoubt | null;

/** Returns the time for a certificate of a node, a user or an authority. Throws if it is known to be wrong. */
export function requireSigningTime(clock: Clock): InstantMs {
  const doubt = clock.findDoubt?.();
  if (doubt?.kind !== "offset" || Math.abs(doubt.offsetMs) <= signingErrorMsMax) return clock.now();
  throw failure(
    "unavailable",
    `signing a certificate: this manager's clock ${describeClockDoubt(doubt)}; synchronize the clocks with NTP, or use another manager`,
  );
}

/** Returns the words that follow "the clock", such as "is 2 hours ahead of the other nodes". */
export function describeClockDoubt(doubt: ClockDoubt): string {
  if (doubt.kind === "unmeasured") return "has not been compared with the other nodes yet";
  const [amount, isAhead] = [formatDuration(Math.abs(doubt.offsetMs)), doubt.offsetMs > 0];
  return doubt.kind === "offset"
    ? `is ${amount} ${isAhead ? "ahead of" : "behind"} the other nodes`
    : `has jumped ${isAhead ? "forward" : "back"} by ${amount}`;
}

function formatDuration(ms: number): string {
  if (ms < 120_000) return `${Math.round(ms / 1_000)} seconds`;
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)} minutes`;
  return ms < 172_800_000
    ? `${Math.round(ms / 3_600_000)} hours`
    : `${Math.round(ms / 86_400_000)} days`;
}
