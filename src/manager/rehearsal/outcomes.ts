/** Reads what happened to tasks from a rehearsal. */

import type { UserSpec } from "../../features/access/model/user.ts";
import { ownsLabels } from "../../features/access/model/user.ts";
import { eachInSteps, filterInSteps, type Steps } from "../../lib/steps.ts";
import { formatSlot, slotKey, type Task } from "../../model/task.ts";
import { isBefore } from "../../model/task-state.ts";
import type { View } from "../../store/types.ts";
import { getTaskLabels, nodeName } from "../common/lookup.ts";
import { isLive } from "../common/slots.ts";
import type { Rehearsal } from "./rehearse.ts";

/** The maximum number of evictions that the warnings name. */
const evictionsShownMax = 20;

export function slotId(task: Task): string {
  return `${task.serviceId}/${slotKey(task)}`;
}

export function slotName(task: Task): string {
  return `${task.serviceName}.${formatSlot(task)}`;
}

/** Returns the new task that each slot ends with, by `slotId`. It is live, or it has completed. */
export function* findSuccessors({ created }: Rehearsal): Steps<ReadonlyMap<string, Task>> {
  const successors = new Map<string, Task>();
  yield* eachInSteps(created.values(), (task) => {
    const hasCompleted = task.status.state === "complete" && task.desired !== "remove";
    if (isLive(task) || hasCompleted) successors.set(slotId(task), task);
  });
  return successors;
}

/** Returns the node that the scheduler has assigned a new task to, or null if the task is pending. */
export function assignedNodeId(task: Task | undefined): string | null {
  return task === undefined || isBefore(task.status.state, "assigned") ? null : task.nodeId;
}

/** Returns the existing tasks that were evicted for tasks of a higher priority. */
export function* findEvictedTasks(before: View, { changed }: Rehearsal): Steps<readonly Task[]> {
  const wasEvicted = (id: string) => before.table("tasks").get(id)?.madeRoomFor !== undefined;
  return yield* filterInSteps(
    changed.values(),
    (task) => !!task.madeRoomFor && !wasEvicted(task.id),
  );
}

/**
 * Returns a warning for each service whose tasks are moved by rebalancing, except for the `listed`
 * services. A `user` learns nothing about the tasks of other stacks.
 */
export function* describeMoves(
  before: View,
  { created, explanations }: Rehearsal,
  listed: ReadonlySet<string>,
  user: UserSpec | null,
): Steps<readonly string[]> {
  const counts = new Map<string, number>();
  yield* eachInSteps(created.values(), ({ replaces = "", serviceName }) => {
    const task = before.table("tasks").get(replaces);
    if (task === undefined || !explanations.has(task.id) || listed.has(serviceName)) return;
    if (user !== null && !ownsLabels(user, getTaskLabels(before, task))) return;
    counts.set(serviceName, (counts.get(serviceName) ?? 0) + 1);
  });
  const warnings = [...counts].map(
    ([name, count]) =>
      `rebalancing would move ${count} ${count === 1 ? "task" : "tasks"} of service ${name}`,
  );
  return warnings.sort();
}

/** Returns a warning for each evicted task. A `user` learns nothing about the tasks of other stacks. */
export function* describeEvictions(
  before: View,
  rehearsal: Rehearsal,
  user: UserSpec | null,
): Steps<readonly string[]> {
  const evicted = (yield* findEvictedTasks(before, rehearsal)).filter(
    (task) => user === null || ownsLabels(user, getTaskLabels(before, task)),
  );
  const successors = yield* findSuccessors(rehearsal);
  const warnings = evicted.slice(0, evictionsShownMax).map((task) => {
    const nodeId = assignedNodeId(successors.get(slotId(task)));
    const outcome = nodeId === null ? "stay pending" : `start again on ${nodeName(before, nodeId)}`;
    const node = nodeName(before, task.nodeId ?? "");
    return `task ${slotName(task)} would be evicted from ${node} for a task of a higher priority, and ${outcome}`;
  });
  const omitted = evicted.length - warnings.length;
  return [...warnings.sort(), ...(omitted > 0 ? [`${omitted} more tasks would be evicted`] : [])];
}
