/** The longest restart delay: a label of a service, with which the delay doubles at each failure in a row. */
import { readLabel, shoalLabels } from "./labels.ts";
import type { Labels } from "./stored.ts";

/** Delay that is doubled where the service has none, in milliseconds. */
const delayMsMin = 1_000;

/**
 * The delay after a failure, in milliseconds. `lastMs` is the delay that the failed task had, `ranMs` how long it ran: as long
 * as the longest delay, and it is as if nothing had failed before.
 */
export function restartDelayMs(
  labels: Labels,
  delayMs: number,
  lastMs: number,
  ranMs: number,
): number {
  const max = readLabel(shoalLabels.restartDelayMax, labels);
  if (max === null) return delayMs;
  const first = Math.min(max, Math.max(delayMs, delayMsMin));
  return ranMs >= max ? first : Math.min(max, Math.max(first, 2 * lastMs));
}
