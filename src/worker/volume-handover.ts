/**
 * Prevents a task from starting on a volume that a stopping task of its service, or of a removed
 * service with the same name, is still using.
 */
import type { TaskStatus } from "../model/task.ts";
import { isBefore, isTerminal } from "../model/task-state.ts";
import { mountedVolumes } from "../model/volume-declarations.ts";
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
  if (step === "start") return findManagedVolumeReason(task, others);
  const volume = findVolumeUsedByPredecessor(task, others);
  return (
    volume &&
    `waiting for a task of the removed service ${task.serviceName} to release volume ${volume}`
  );
}

/**
 * A managed volume sends a new task to the node on which its predecessor may still be stopping, such
 * as after scaling to zero and back. Two databases on one directory would corrupt it.
 */
function findManagedVolumeReason(task: AssignedTask, others: Iterable<OtherTask>): string | null {
  if (task.volumes === undefined) return null;
  for (const { task: other, status, isStopping } of others) {
    if (!isStopping || other.serviceName !== task.serviceName) continue;
    if (isBefore(status.state, "starting") || isTerminal(status.state)) continue;
    const mounted = mountedVolumes(other.spec.container, other).map(({ name }) => name);
    const shared = task.volumes.find(({ name }) => mounted.includes(name));
    if (shared !== undefined)
      return `waiting for task ${other.id} to release volume ${shared.name}`;
  }
  return null;
}

/**
 * Returns the name of a writable volume of `task` that a stopping task of an earlier service with
 * the same name still mounts, or null. Service names are unique, so the earlier service must have
 * been removed.
 */
function findVolumeUsedByPredecessor(
  task: AssignedTask,
  others: Iterable<OtherTask>,
): string | null {
  const taskVolumes = writableVolumes(task);
  if (taskVolumes.length === 0) return null;
  for (const { task: other, status, isStopping } of others) {
    if (!isStopping || other.serviceName !== task.serviceName || other.serviceId === task.serviceId)
      continue;
    if (isBefore(status.state, "starting") || isTerminal(status.state)) continue;
    const shared = writableVolumes(other).find((name) => taskVolumes.includes(name));
    if (shared !== undefined) return shared;
  }
  return null;
}

function writableVolumes({ spec }: AssignedTask): readonly string[] {
  return spec.container.mounts.flatMap(({ kind, readOnly, source }) =>
    kind === "volume" && !readOnly ? (source ?? []) : [],
  );
}
