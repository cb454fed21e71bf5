/** The limits of a rehearsal. */
import { nsPerMs } from "../../lib/clock.ts";
import { readCanaryPolicy } from "../../model/canary.ts";
import type { Service } from "../../model/service.ts";
import { progressDeadlineMs } from "../common/limits.ts";

/**
 * @limit Stacks and revisions: New tasks in one prediction. A larger [prediction](predictions.md)
 * is refused. The deployment itself has no such limit.
 */
export const rehearsedTasksMax = 50_000;
/**
 * @limit Stacks and revisions: Batches in which an update or a job is predicted. It falls to 10 as
 * a plan grows from 1,000 to 10,000 tasks. A longer update is predicted in larger batches, and a
 * longer job only this far. The plan shows a warning.
 */
export const batchesMax = 100;
const batchesMin = 10;
/** Each batch of an update reads all of its tasks. This limits the product of the two numbers. */
const batchTasksMax = 100_000;
/**
 * @limit Stacks and revisions: Time to compute one prediction, in milliseconds. It is then refused.
 */
export const rehearsalMsMax: number = 60_000;
/**
 * @limit Stacks and revisions: Predictions that are computed at a time. Further requests are
 * queued.
 *
 * Each one holds a copy of the store.
 */
export const concurrentRehearsalsMax = 2;

/** Returns the number of batches in which the updates of this many tasks are rehearsed. */
export function batchesFor(taskCount: number): number {
  return Math.max(batchesMin, Math.min(batchesMax, Math.floor(batchTasksMax / taskCount)));
}

/**
 * Returns for how much simulated time without any change a rehearsal continues. It exceeds the
 * deadline of an update, the default wait for a node with data, and the delays of these services.
 */
export function longestWaitMs(services: readonly Service[]): number {
  let delayMs = 0;
  for (const { spec, updateStatus } of services) {
    const state = updateStatus?.state;
    if (state !== "updating" && state !== "rollback_started") continue;
    const config = state === "updating" ? spec.update : spec.rollback;
    const batchMs = config === null ? 0 : (config.delayNs + config.monitorNs) / nsPerMs;
    delayMs = Math.max(delayMs, batchMs, readCanaryPolicy(spec)?.promoteAfterMs ?? 0);
  }
  return progressDeadlineMs + 60_000 + delayMs;
}
