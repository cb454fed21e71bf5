/** Tells the scheduler which task a new task of an update replaces. */

import { compareCreation } from "../../model/stored.ts";
import { isDiscarded, slotKey, type Task } from "../../model/task.ts";
import { isActive, isFailure } from "../../scheduler/node-view.ts";
import type { PendingTask } from "../../scheduler/vacancies.ts";
import type { View } from "../../store/types.ts";
import { isLive } from "../common/slots.ts";

/** Returns a function that adds a task's predecessor. It is valid only as long as `view` is. */
export function createPredecessorLookup(view: View): (task: Task) => PendingTask {
  const leavingCounts = new Map<string, number>();
  return (task) => {
    const previous = findPredecessor(task, view);
    if (previous?.nodeId == null) return task;
    const { nodeId, serviceId } = previous;
    const key = `${serviceId}/${nodeId}`;
    const leavingTasks = leavingCounts.get(key) ?? countLeavingTasks(serviceId, nodeId, view);
    leavingCounts.set(key, leavingTasks);
    return { ...task, predecessor: { nodeId, leavingTasks } };
  };
}

/** A forced update has none, because Docker's users run it to spread tasks over new nodes. */
function findPredecessor(task: Task, view: View): Task | null {
  if (task.jobIteration !== undefined) return null;
  // A task that was created by scaling has no start time, and one that moves must change its node.
  if (task.startNotBefore === null || task.replaces !== undefined || task.nodeId !== null)
    return null;
  const placed = listSlot(task, view)
    .filter((other) => other.nodeId !== null && !isDiscarded(other))
    .sort(compareCreation);
  // A task that has outlived a failed update is not the newest of its slot.
  const previous =
    placed.findLast(
      ({ status, specVersion }) => status.state === "running" || specVersion === task.specVersion,
    ) ?? placed.at(-1);
  if (previous === undefined || isFailure(previous) || isFallback(previous, placed)) return null;
  const isForced = previous.spec.forceUpdate !== task.spec.forceUpdate;
  return previous.specVersion === task.specVersion || isForced ? null : previous;
}

/** Returns true if the task has its node only because its version has failed on a preferred one. */
function isFallback({ nodeId, specVersion }: Task, slot: readonly Task[]): boolean {
  return slot.some(
    (other) => isFailure(other) && other.specVersion === specVersion && other.nodeId !== nodeId,
  );
}

function countLeavingTasks(serviceId: string, nodeId: string, view: View): number {
  let count = 0;
  for (const task of view.table("tasks").by("node", nodeId)) {
    if (task.serviceId !== serviceId || task.oneOff !== undefined || !isActive(task)) continue;
    const isSuccessor = (other: Task) => isLive(other) && compareCreation(other, task) > 0;
    if (listSlot(task, view).some(isSuccessor)) count += 1;
  }
  return count;
}

function listSlot(task: Task, view: View): Task[] {
  return [...view.table("tasks").by("slot", `${task.serviceId}/${slotKey(task)}`)];
}
