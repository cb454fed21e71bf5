/**
 * Gives the tasks of an awaited job the guarantees of a release step. Only its exit code judges such
 * a task, only an abort or its timeout stops it, and the job's next run waits for it.
 */
import { after, type InstantMs, laterInstant } from "../../lib/clock.ts";
import { filterInSteps, type Steps } from "../../lib/steps.ts";
import { defaultRestart } from "../../model/defaults.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import { defaultStepsTimeoutMs } from "../../model/release.ts";
import type { JobStatus, Service } from "../../model/service.ts";
import { isSuspended, type Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import type { Decision } from "../common/controller.ts";
import { scheduleCheckMs } from "../common/limits.ts";
import {
  findRunWaitReason,
  isAwaitedJob,
  isRunningMigration,
  isRunOpen,
  isUnfinishedMigration,
} from "../common/migrations.ts";
import { setDesiredState } from "../common/rows.ts";
import { isInFuture, isLive, type Slot } from "../common/slots.ts";
import { noHealthCheck } from "../one-off/one-off-task.ts";
import type { ReconcileContext } from "./context.ts";
import { isOnDownNode, stopOrSuspend } from "./suspension.ts";

/** @limit Stacks and revisions: Restarts of an awaited job whose restart policy has no `max_attempts`. */
const awaitedJobRestartsMax = 9;

/**
 * Marks the tasks of a job that has become awaited, and stops those that are aborted or overdue.
 * Returns true if it has changed a task.
 */
export function* superviseMigrations(context: ReconcileContext): Steps<boolean> {
  const { service, view, now, builder } = context;
  const isAwaited = isAwaitedJob(view, service);
  const tasks = yield* filterInSteps(
    view.table("tasks").by("service", service.id),
    (task) => (isAwaited || task.migration !== undefined) && (isLive(task) || isSuspended(task)),
  );
  const count = builder.groups.length;
  for (const task of tasks) {
    const action =
      task.migration === undefined
        ? updateRow("tasks", task, toMigration(task, service))
        : decideStop(context, task);
    if (action !== null) builder.add([action]);
    yield;
  }
  if (builder.groups.length === count) return false;
  builder.requeueAt(now);
  return true;
}

function decideStop(context: ReconcileContext, task: Task): Action | null {
  const { service, view, now } = context;
  if (isTerminal(task.status.state)) return null;
  if ((task.meta.createdVersion ?? task.specVersion) <= (service.stepsAbortedVersion ?? -1)) {
    return setDesiredState(task, "shutdown", now, { stopReason: "aborted" });
  }
  // The timeout of the current run is the decision of another controller.
  if (task.jobIteration === service.job?.iteration) return null;
  if (isDue(context, task.migration?.deadline ?? null)) {
    return setDesiredState(task, "shutdown", now, { stopReason: "job-timeout" });
  }
  return isLive(task) && isOnDownNode(task, view) ? stopOrSuspend(task, view, now) : null;
}

/**
 * Returns whether a task of an earlier run must not be removed. On a node that is down, it may
 * continue until another run starts.
 */
export function isLeftToFinish(task: Task, { job }: Service, view: View): boolean {
  if (task.jobIteration === job?.iteration) return false;
  if (isRunningMigration(task, view)) return true;
  const mayStartRun = isRunOpen(job) && job?.wait === undefined;
  return !mayStartRun && isUnfinishedMigration(task) && isOnDownNode(task, view);
}

/** Begins or ends the wait of the current run for an earlier one. Returns true if it has done so. */
export function* awaitEarlierRun(context: ReconcileContext): Steps<boolean> {
  const { service, view, now, builder } = context;
  const { job } = service;
  if (job === undefined || !isRunOpen(job)) return false;
  // The context of a scheduled job can have an earlier spec.
  const row = view.table("services").get(service.id) ?? service;
  const write = (next: JobStatus, others: readonly Action[] = []) => {
    builder.add([updateRow("services", row, { job: next }), ...others]);
    return true;
  };
  const listTasks = (test: (task: Task) => boolean) =>
    filterInSteps(view.table("tasks").by("service", service.id), test);
  const earlier = yield* listTasks((task) => isLeftToFinish(task, service, view));
  const { wait, ...run } = job;
  const task = earlier.find((one) => isRunningMigration(one, view)) ?? earlier[0];
  if (task === undefined) {
    if (wait === undefined) return false;
    // The run begins with new tasks, so that the wait counts toward none of their deadlines.
    const waiting = yield* listTasks(
      ({ jobIteration, desired }) => jobIteration === job.iteration && desired !== "remove",
    );
    for (const one of waiting) builder.add([setDesiredState(one, "remove", now)]);
    return waiting.length > 0 || write({ ...run, startedAt: now });
  }
  const since = wait === undefined || isInFuture(wait.since, now) ? now : wait.since;
  if (wait?.taskId !== task.id || wait.since !== since) {
    return write({ ...job, wait: { since, taskId: task.id } });
  }
  if (!isRunningMigration(task, view)) {
    return write({ ...job, failure: { at: now, cause: "earlier-run-lost" } });
  }
  const timeoutMs = readLabel(shoalLabels.timeout, service.spec.labels) ?? defaultStepsTimeoutMs;
  const deadline = after(laterInstant(since, task.migration?.deadline ?? since), timeoutMs);
  return isDue(context, deadline) && write({ ...job, failure: { at: now, cause: "wait-timeout" } });
}

/** Stores the reason in the slot's prepared tasks. Returns false if the run does not wait. */
export function holdSlot({ service, builder }: ReconcileContext, slot: Slot): boolean {
  const error = findRunWaitReason(service);
  if (error === null) return false;
  for (const task of slot.live) {
    if (task.status.state !== "ready" || task.status.error === error) continue;
    builder.add([updateRow("tasks", task, { status: { ...task.status, error } })]);
  }
  return true;
}

/** Turns the new tasks of an awaited job into migrations, and holds those of a run that waits. */
export function withMigrations(decision: Decision, service: Service, view: View): Decision {
  const isAwaited = isAwaitedJob(view, service);
  const hold = findRunWaitReason(service) !== null && ({ desired: "ready" } as const);
  if (!isAwaited && !hold) return decision;
  const adapt = (action: Action): Action => {
    if (action.table !== "tasks" || action.kind !== "put" || action.expect !== null) return action;
    const { row } = action;
    return { ...action, row: { ...row, ...(isAwaited && toMigration(row, service)), ...hold } };
  };
  return { ...decision, groups: decision.groups.map((group) => group.map(adapt)) };
}

function toMigration(
  { spec, serviceLabels, jobIteration, status }: Omit<Task, "meta">,
  { job }: Service,
): Pick<Task, "migration" | "spec" | "serviceLabels"> {
  const startedAt = (jobIteration === job?.iteration ? job?.startedAt : null) ?? status.at;
  const timeoutMs = readLabel(shoalLabels.timeout, serviceLabels);
  const policy = spec.restart ?? defaultRestart;
  const isUnlimited = policy.condition !== "none" && !policy.maxAttempts;
  const limited = { ...policy, maxAttempts: awaitedJobRestartsMax, windowNs: null };
  const labels = Object.entries(serviceLabels);
  return {
    migration: { deadline: timeoutMs === null ? null : after(startedAt, timeoutMs) },
    spec: {
      ...spec,
      container: { ...spec.container, health: noHealthCheck },
      restart: isUnlimited ? limited : spec.restart,
    },
    serviceLabels: Object.fromEntries(
      labels.filter(([key]) => !shoalLabels.health.spellings.includes(key)),
    ),
  };
}

function isDue({ now, builder }: ReconcileContext, deadline: InstantMs | null): boolean {
  if (deadline === null) return false;
  if (deadline > now) builder.requeueAt(Math.min(deadline, now + scheduleCheckMs) as InstantMs);
  return deadline <= now;
}
