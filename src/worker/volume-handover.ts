/** Prevents a task from starting on a volume that a stopping task is still using. */

import { getStack } from "../features/access/model/user.ts";
import type { TaskStatus } from "../model/task.ts";
import { isBefore, isTerminal } from "../model/task-state.ts";
import { writtenVolumeNames } from "../model/volume-writers.ts";
import type { AssignedTask } from "../wire/session.ts";

interface OtherTask {
  readonly task: AssignedTask;
  readonly status: TaskStatus;
  readonly isStopping: boolean;
}

/** Returns the reason why the task must wait before this step, or null. */
export function findHandoverReason(
  task: AssignedTask,
  step: "prepare" | "start",
  others: Iterable<OtherTask>,
): string | null {
  if (task.spec.container.mounts.length === 0) return null;
  for (const { task: other, status, isStopping } of others) {
    const willStop = isStopping || other.desiredNext !== undefined;
    if (!willStop || isBefore(status.state, "starting") || isTerminal(status.state)) continue;
    const volume =
      step === "start" ? findManagedVolume(task, other) : findInheritedVolume(task, other);
    if (volume === undefined) continue;
    return step === "prepare" && other.serviceName === task.serviceName
      ? `waiting for a task of the removed service ${task.serviceName} to release volume ${volume}`
      : `waiting for task ${other.id} to release volume ${volume}`;
  }
  return null;
}

/**
 * A managed volume sends a new task to the node on which its predecessor may still be stopping,
 * whichever service that one belongs to. Two databases on one directory would corrupt it.
 */
function findManagedVolume(task: AssignedTask, other: AssignedTask): string | undefined {
  const written = writtenVolumeNames(other);
  return task.volumes?.find(({ name }) => written.includes(name))?.name;
}

/**
 * Returns a volume that the task takes over from a service that it replaces: an earlier one with the
 * same name, or one that was renamed in the same stack.
 */
function findInheritedVolume(task: AssignedTask, other: AssignedTask): string | undefined {
  if (other.serviceId === task.serviceId) return undefined;
  const stack = getStack(task.serviceLabels);
  const isRemoved = (other.desiredNext ?? other.desired) !== "shutdown";
  const mayBeRenamed = stack !== undefined && stack === getStack(other.serviceLabels) && isRemoved;
  if (other.serviceName !== task.serviceName && !mayBeRenamed) return undefined;
  const written = writtenVolumeNames(other);
  return writtenVolumeNames(task).find((name) => written.includes(name));
}
