/**
 * Finds the tasks that migrate data: release steps, and the tasks of an awaited job, which is a job
 * that another service waits for with the condition `completed`.
 */
import { featureLevels } from "../../model/feature-level.ts";
import { shoalLabels } from "../../model/labels.ts";
import { isJob, type JobStatus, type Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import type { View } from "../../store/types.ts";
import { listAwaitedJobs } from "./dependencies.ts";
import { managersHaveLevel } from "./feature-levels.ts";
import { hasStopped, isLive, nodeLossReason } from "./slots.ts";
import { findRunningStep } from "./update-hold.ts";

/** Returns the service's running release step, or the running task of any run of an awaited job. */
export function findRunningMigration(view: View, service: Service): Task | undefined {
  if (!isJob(service.spec)) return findRunningStep(view, service.id);
  for (const task of view.table("tasks").by("service", service.id)) {
    if (isRunningMigration(task, view)) return task;
  }
  return undefined;
}

/**
 * Returns whether the job's new tasks are migrations. A scheduled job is excluded, because its
 * labels decide what happens to a run that the next one overtakes.
 */
export function isAwaitedJob(view: View, { id, spec, job }: Service): boolean {
  if (!isJob(spec) || job?.scheduledAt !== undefined) return false;
  const dependents = [...view.table("services").by("dependency", spec.name.toLowerCase())];
  return (
    dependents.some((other) => listAwaitedJobs(other, view).some((one) => one.id === id)) &&
    managersHaveLevel(view, featureLevels.safeEdits)
  );
}

/** Returns whether the task of an awaited job may be running on a node that is not down. */
export function isRunningMigration(task: Task, view: View): boolean {
  if (!isUnfinishedMigration(task) || hasStopped(task, view)) return false;
  return !isBefore(task.status.state, "starting") || nodeLossReason(task, view) !== "blocked";
}

/** Returns whether the task of an awaited job may have started, and has not reported its end. */
export function isUnfinishedMigration(task: Task): boolean {
  const { state, error, reason } = task.status;
  if (task.migration === undefined || ["ready", "remove"].includes(task.desired)) return false;
  if (isTerminal(state) || isBefore(state, "assigned")) return false;
  if (!isLive(task) && isBefore(state, "starting")) return false;
  // The error of a prepared task can be left from its wait for a dependency.
  if (state === "ready") return reason === undefined;
  // Before the process runs, an error says why the node cannot start it.
  return state === "running" || error === null || reason?.kind === "not-ready";
}

/** Returns false once a run may get no further tasks. */
export function isRunOpen(job: JobStatus | undefined): boolean {
  return (job?.restoredAt ?? job?.timedOutAt ?? job?.failure) === undefined;
}

/** Returns what the job's current run waits for, as a clause that begins with "waits for", or null. */
export function findRunWaitReason({ job }: Service): string | null {
  if (job?.wait === undefined || !isRunOpen(job)) return null;
  return `waits for task ${job.wait.taskId} of an earlier run to end`;
}

/** Returns why the job's current run has failed, if that is not the fault of one of its tasks. */
export function describeRunFailure({ job }: Service): string | null {
  if (job?.failure === undefined) return null;
  const task = `task ${job.wait?.taskId} of an earlier run`;
  return {
    aborted: "a user has aborted the run",
    "earlier-run-lost": `the run did not begin, because the node of ${task} went down (outcome unknown)`,
    "wait-timeout": `the run did not begin, because ${task} did not end in time (${shoalLabels.timeout.key})`,
  }[job.failure.cause];
}
