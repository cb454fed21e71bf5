/** Decides which tasks belong to the current update of a service. */
import type { Service } from "../../model/service.ts";
import { isDiscarded, type Task } from "../../model/task.ts";

/** Returns true if the current update or rollback, or a restart during it, created the task. */
export function isCreatedByUpdate(task: Task, { specVersion, updateStatus }: Service): boolean {
  // A task that was created by scaling has no start time.
  if (updateStatus === null || task.specVersion !== specVersion || task.startNotBefore === null) {
    return false;
  }
  const { createdVersion, createdAt } = task.meta;
  const { startedVersion, startedAt } = updateStatus;
  if (createdVersion === undefined || startedVersion === undefined) return createdAt >= startedAt;
  return createdVersion > startedVersion;
}

/**
 * Returns true if the task counts for the progress of the current update. One that gave way to the
 * returning task of a silent node does not, because that task may have the earlier spec.
 */
export function isAttemptOfUpdate(task: Task, service: Service): boolean {
  return !isDiscarded(task) && isCreatedByUpdate(task, service);
}
