/** Keeps the task of a redeployed service from starting on a volume that a task of the removed service is still using. */
import type { TaskStatus } from "../model/task.ts";
import { isBefore, isTerminal } from "../model/task-state.ts";
import type { AssignedTask } from "../wire/session.ts";

/**
 * Returns a volume of `task` that is mounted by an unfinished task of an earlier service with the same name, or null.
 * Service names are unique, so that service was removed and its task is about to stop.
 */
export function volumeOfPredecessor(
  task: AssignedTask,
  others: Iterable<{
    readonly task: AssignedTask;
    readonly status: TaskStatus;
    readonly isStopping: boolean;
  }>,
): string | null {
  const own = writableVolumes(task);
  if (own.length === 0) return null;
  for (const { task: other, status, isStopping } of others) {
    if (!isStopping || other.serviceName !== task.serviceName || other.serviceId === task.serviceId)
      continue;
    if (isBefore(status.state, "starting") || isTerminal(status.state)) continue;
    const shared = writableVolumes(other).find((name) => own.includes(name));
    if (shared !== undefined) return shared;
  }
  return null;
}

function writableVolumes({ spec }: AssignedTask): readonly string[] {
  return spec.container.mounts.flatMap(({ kind, readOnly, source }) =>
    kind === "volume" && !readOnly ? (source ?? []) : [],
  );
}
