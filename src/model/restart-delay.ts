/** The longest restart delay: a label of a service, with which the delay doubles at each failure in a row. */
import { failure } from "../lib/errors.ts";
import { goDurationNs } from "../lib/go-duration.ts";
import { nsPerMs } from "./defaults.ts";
import type { Labels } from "./stored.ts";

const delayMaxLabel = "shoal.restart.delay_max";
/** Delay that is doubled where the service has none, in milliseconds. */
const delayMsMin = 1_000;

/** Throws ShoalError("invalid") when the label is no duration. */
export function validateRestartDelay(labels: Labels): void {
  const text = labels[delayMaxLabel];
  if (text === undefined || delayMaxMs(labels) !== null) return;
  throw failure("invalid", `label ${delayMaxLabel}: "${text}" is no duration such as 5m`);
}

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
  const max = delayMaxMs(labels);
  if (max === null) return delayMs;
  const first = Math.min(max, Math.max(delayMs, delayMsMin));
  return ranMs >= max ? first : Math.min(max, Math.max(first, 2 * lastMs));
}

function delayMaxMs(labels: Labels): number | null {
  const ns = goDurationNs(labels[delayMaxLabel] ?? "");
  return ns === null || ns <= 0 ? null : ns / nsPerMs;
}
