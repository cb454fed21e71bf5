/** Selects the slots that one reconciliation of a service has to read. */

import { eachInSteps, type Steps } from "../../lib/steps.ts";
import { readCanaryPolicy } from "../../model/canary.ts";
import { isSticky } from "../../model/placement-labels.ts";
import { isAsleep } from "../../model/sleep.ts";
import type { Task } from "../../model/task.ts";
import { isHeld } from "../common/update-hold.ts";
import { hasBlockedNodes } from "./blocked-slots.ts";
import { readSlot, takeCensus } from "./census.ts";
import type { ReconcileContext } from "./context.ts";
import { isKeptByFeature } from "./kept-tasks.ts";
import type { UnreadSlots } from "./update.ts";

export interface WorkingSet {
  /** The rows of the slots that are not settled, and of those that an update may replace next. */
  readonly tasks: readonly Task[];
  /** The keys of those slots, and the nodes on which a global service lacks a task. */
  readonly keys: readonly string[];
  readonly unread: UnreadSlots;
}

/** Returns null if the decision can depend on any slot. */
export function* findWorkingSet({
  service,
  view,
  now,
}: ReconcileContext): Steps<WorkingSet | null> {
  if (isAsleep(service) || isSticky(service.spec) || service.canary != null) return null;
  if (isHeld(service, view)) return null;
  const census = yield* takeCensus(service, view, now);
  if (census === null) return null;
  const { counts, nextOutdated } = census;
  const mayStartCanaries = service.updateStatus === null && readCanaryPolicy(service.spec) !== null;
  if (counts.outdated > 0 && (mayStartCanaries || hasBlockedNodes(view))) return null;
  const tasks = [...census.tasks];
  let passesOverSlot = false;
  yield* eachInSteps(nextOutdated, (key) => {
    const slot = readSlot(service, key, view);
    passesOverSlot ||= slot.live.some((task) => isKeptByFeature(task, view));
    for (const task of slot.tasks) tasks.push(task);
  });
  if (passesOverSlot) return null;
  const unread = {
    total: census.settledCount - nextOutdated.length,
    outdated: counts.outdated - nextOutdated.length,
    tried: counts.updated + counts.revived,
    revived: counts.revived,
  };
  return { tasks, keys: [...census.keys, ...nextOutdated], unread };
}
