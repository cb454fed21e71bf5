/**
 * Prevents a task of a redeployed service from starting on a volume that a task of the removed
 * service is still using.
 */
import type { TaskStatus } from "../model/task.ts";
import { isBefore, isTerminal } from "../model/task-state.ts";
import type { AssignedTask } from "../wire/session.ts";

/**
 * Returns the name of a writable volume of `task` that a stopping task of an earlier service with
 * the same name still mounts, or null. Service names are unique, so the earlier service must have
 * been removed.
 */
export function findVolumeUsedByPredecessor(
  task: AssignedTask,
  others: Iterable<{
    readonly task: AssignedTask;
    readonly status: TaskStatus;
    readonly isStopping: boolean;
  }>,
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
