/**
 * The rules for the task rows of exclusive services. A task keeps its slot occupied from its
 * assignment until its state is terminal. Managers therefore mark such a task as ended, or delete
 * it, only if its lease has expired or an operator has declared its node to be off.
 */
import type { InstantMs } from "../../lib/clock.ts";
import { isExclusive, leaseDurationMs } from "../../model/exclusive.ts";
import type { Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";

export function hasLease(task: Task): boolean {
  return leaseDurationMs(task.serviceLabels) !== null;
}

/**
 * Returns whether the task is exclusive. The service's current label decides, because adding or
 * removing `shoal.exclusive=wait` does not replace tasks. A lease lasts as long as its task.
 */
export function isExclusiveTask(task: Task, view: View): boolean {
  if (task.oneOff !== undefined) return false;
  const labels = view.table("services").get(task.serviceId)?.spec.labels ?? task.serviceLabels;
  return isExclusive(labels) || hasLease(task);
}

/** Returns whether the task is assigned and has not ended, whatever the state of its node. */
export function mayBeRunning({ status: { state } }: Task): boolean {
  return !isBefore(state, "assigned") && !isTerminal(state);
}

/** Returns the action that frees the task's slot without a report from its node. */
export function markStopped(task: Task, reason: string, now: InstantMs): Action {
  return updateRow("tasks", task, {
    status: {
      ...task.status,
      state: "shutdown",
      message: "shutdown",
      error: reason,
      pid: 0,
      ...(task.status.ports !== undefined && { ports: [] }),
      at: now,
      appliedAt: now,
    },
  });
}
