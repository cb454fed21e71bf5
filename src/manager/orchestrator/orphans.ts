/**
 * Marks tasks as orphaned if their node was removed or has been down for a long time, because no
 * status will be reported for them.
 */

import type { InstantMs } from "../../lib/clock.ts";
import { eachInSteps } from "../../lib/steps.ts";
import type { Node } from "../../model/node.ts";
import { isSuspended, type Task, type TaskStatus } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup } from "../../store/types.ts";
import { type Controller, type Decision, noChange, startInSteps } from "../common/controller.ts";
import { hasLease } from "../common/exclusive.ts";
import { findStopDeadline } from "../common/removed-node.ts";
import { needsFencing } from "../common/writers.ts";
import { mayAbandonTasks, orphanAfterMs } from "../silence-policy.ts";
import { isOnNode } from "./enforcer.ts";

/** The controller's keys are node IDs, including those of removed nodes. */
export const orphanController: Controller = {
  name: "orphans",
  *keysForChange(change, view) {
    // A task can be assigned while its node is being removed, and its suspension can end at any time.
    const nodeId =
      change.table === "tasks"
        ? change.after?.nodeId
        : change.table === "nodes" && (change.after ?? change.before)?.id;
    if (nodeId && isLost(view.table("nodes").get(nodeId))) yield nodeId;
  },
  ...startInSteps(function* (view) {
    const ids = new Set<string>();
    for (const node of view.table("nodes").all()) ids.add(node.id);
    yield* eachInSteps(view.table("tasks").all(), ({ nodeId }) => nodeId && ids.add(nodeId));
    return ids;
  }),
  reconcile(key, view, now): Decision {
    const node = view.table("nodes").get(key);
    if (!isLost(node)) return noChange;
    const tasks = [...view.table("tasks").by("node", key)].filter(isOnNode);
    // A task with a lease ends when the lease expires. Other exclusive tasks wait for an operator.
    const isOrphan = (task: Task): boolean =>
      node === undefined ? !hasLease(task) : !canResume(task) && !needsFencing(task, view);
    const orphans = tasks.filter(isOrphan);
    const deadlines = orphans.flatMap((task) => findStopDeadline(task, now) ?? []);
    const ended = orphans.filter((task) => findStopDeadline(task, now) === null);
    const requeueAt = deadlines.length === 0 ? null : (Math.min(...deadlines) as InstantMs);
    return { ...markOrphaned(ended, now), requeueAt };
  },
};

function isLost(node: Node | undefined): boolean {
  return node === undefined || mayAbandonTasks(node, orphanAfterMs);
}

/**
 * Returns whether the task is suspended and was never replaced. Such a task can resume no matter
 * how long its node was silent.
 */
function canResume(task: Task): boolean {
  return isSuspended(task) && task.suspension?.isOverdue !== true;
}

/** Marks tasks as orphaned, which releases their resources. */
function markOrphaned(tasks: readonly Task[], now: InstantMs): Decision {
  const groups: ActionGroup[] = [];
  for (const task of tasks) {
    const status: TaskStatus = {
      ...task.status,
      state: "orphaned",
      message: "the task's node is gone",
      at: now,
      appliedAt: now,
    };
    groups.push([updateRow("tasks", task, { status })]);
  }
  return groups.length === 0 ? noChange : { groups, requeueAt: null };
}
