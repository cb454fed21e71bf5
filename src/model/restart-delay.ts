/**
 * Restart backoff. If a service label sets a maximum delay, the restart delay doubles with each
 * consecutive failure.
 */
import { readLabel, shoalLabels } from "./labels.ts";
import type { Labels } from "./stored.ts";

/** The minimum initial delay when backoff is enabled, in milliseconds. */
const delayMsMin = 1_000;

/**
 * Returns the restart delay after a failure, in milliseconds. `lastMs` is the failed task's delay,
 * and `ranMs` is how long it ran. The backoff is reset if the task ran for at least the maximum
 * delay.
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
