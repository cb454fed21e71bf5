/**
 * Restart backoff. If a service label sets a maximum delay, the restart delay doubles with each
 * consecutive failure.
 */
import { readLabel, shoalLabels } from "./labels.ts";
import type { Labels } from "./stored.ts";

/** The minimum initial delay when backoff is enabled, in milliseconds. */
const delayMsMin = 1_000;

/**
 * Returns the restart delay after a failure, in milliseconds. `previousDelayMs` is the failed
 * task's delay, and `runtimeMs` is how long it ran. The backoff is reset if the task ran for at
 * least the maximum delay.
 */
export function restartDelayMs(
  labels: Labels,
  delayMs: number,
  previousDelayMs: number,
  runtimeMs: number,
): number {
  const maxDelayMs = readLabel(shoalLabels.restartMaxDelay, labels);
  if (maxDelayMs === null) return delayMs;
  const initialDelayMs = Math.min(maxDelayMs, Math.max(delayMs, delayMsMin));
  return runtimeMs >= maxDelayMs
    ? initialDelayMs
    : Math.min(maxDelayMs, Math.max(initialDelayMs, 2 * previousDelayMs));
}
