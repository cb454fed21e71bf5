/**
 * Finds the tasks that migrate data: release steps, and the tasks of an awaited job, which is a job
 * that another service waits for with the condition `completed`.
 */
import { isJob, type Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import type { View } from "../../store/types.ts";
import { listAwaitedJobs } from "./dependencies.ts";
import { hasStopped } from "./slots.ts";
import { findRunningStep } from "./update-hold.ts";

/** Returns the service's running release step, or the running task of any run of an awaited job. */
export function findRunningMigration(view: View, service: Service): Task | undefined {
  if (!isAwaitedJob(view, service)) return findRunningStep(view, service.id);
  return [...view.table("tasks").by("service", service.id)].find(
    (task) => !["ready", "remove"].includes(task.desired) && !hasStopped(task, view),
  );
}

/** A scheduled job is excluded, because its labels decide what happens to a run that is overtaken. */
export function isAwaitedJob(view: View, { id, spec, job }: Service): boolean {
  if (!isJob(spec) || job?.scheduledAt !== undefined) return false;
  return [...view.table("services").by("dependency", spec.name.toLowerCase())].some((other) =>
    listAwaitedJobs(other, view).some((awaited) => awaited.id === id),
  );
}
