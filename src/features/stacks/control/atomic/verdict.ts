/** Judges whether a service of an atomic deployment has failed, and whether it works. */

import { after, type InstantMs, laterInstant } from "../../../../lib/clock.ts";
import { withOneOffTasks } from "../../../../manager/common/all-tasks.ts";
import {
  dependencyWaitReason,
  hasCompleted,
  taskWaitReason,
} from "../../../../manager/common/dependencies.ts";
import { isDirty } from "../../../../manager/common/dirty.ts";
import { progressDeadlineMs, unplaceableMsMax } from "../../../../manager/common/limits.ts";
import { isLive } from "../../../../manager/common/slots.ts";
import { runEndedAt } from "../../../../manager/orchestrator/jobs.ts";
import { endedAt, isOwnFailure } from "../../../../manager/orchestrator/restart.ts";
import { isJob, type Service } from "../../../../model/service.ts";
import { isAsleep } from "../../../../model/sleep.ts";
import { compareAge, type Task } from "../../../../model/task.ts";
import { isTerminal } from "../../../../model/task-state.ts";
import { findHoldReason, toFailureCause } from "../../../../model/update-reason.ts";
import { findFailedCopy } from "../../../volumes/control/initial-copies/state.ts";
import { type RolloutFailure, stableMsMin } from "../../model/rollout.ts";
import { hasFailedInitialization } from "../kept-state/first-start.ts";
import { judgeCurrentSpec } from "../service-outcome.ts";
import type { PhaseResult, RolloutContext } from "./context.ts";

/** @limit Stacks and revisions: Time that a new service may crash after another new one has started, in milliseconds. */
const firstStartMsMax = 60_000;
/** @limit Stacks and revisions: Wait of an atomic deployment for the other writer of a database to stop, in milliseconds. */
const otherWriterMsMax = 20_000;

/** Returns "done" once the service has worked with its new spec for a while. */
export function judgeService(context: RolloutContext, service: Service): PhaseResult {
  const { revision, view, now } = context;
  const { release, updateStatus: status, job } = service;
  const fail = (clause: string, error?: string | null) =>
    describeFailure(context, service, clause, error ?? undefined);
  if (release?.phase === "failed") return fail(release.failure ?? "its release has failed");
  const since = revision.meta.createdVersion ?? 0;
  const isChanged = service.specVersion > since;
  if (status && (status.state === "paused" || (status.state.startsWith("rollback") && isChanged))) {
    return fail(status.message, status.wasHeld ? undefined : status.failure);
  }
  if (job?.restoredAt !== undefined) return fail("the job was rolled back");
  const failedCopy = findFailedCopy(service, view);
  if (failedCopy !== null) return fail(failedCopy);
  if (release != null) return "waiting";
  if (job?.scheduledAt !== undefined || isAsleep(service)) return "done";
  const tasks = [...view.table("tasks").by("service", service.id)].filter(
    (task) =>
      task.desired !== "remove" &&
      task.jobIteration === job?.iteration &&
      !isDirty(task, service, view),
  );
  const trouble = findStuckTask(context, tasks) ?? findFailingRoute(context, service);
  if (trouble !== null) return fail(trouble);
  if (isJob(service.spec)) {
    if (hasCompleted(service, view)) return "done";
    // A migration that has failed is repeated only if its restart policy says how often.
    const isRetried = (service.spec.task.restart?.maxAttempts ?? 0) > 0;
    const hasFailed = !isRetried && tasks.some(isOwnFailure);
    // A global job has no tasks until the orchestrator has seen it.
    const hasEnded = tasks.length > 0 && runEndedAt(service, view) !== null;
    return hasFailed || hasEnded ? fail("the job has failed") : "waiting";
  }
  if (
    tasks.some(
      (task) => (task.meta.createdVersion ?? 0) > since && hasFailedInitialization(view, task),
    )
  ) {
    return fail("the first start of its database has failed");
  }
  const outcome = judgeCurrentSpec(view, service, now);
  const hasExited = (task: Task) => isOwnFailure(task) || task.status.state === "complete";
  if (outcome === "failed" && tasks.some(hasExited)) {
    const isRestarted = status === null && tasks.some(isLive);
    if (isRestarted && hasStartingNeighbor(context, service)) return "waiting";
    // A task that has failed before the deployment decides nothing while its replacement runs.
    const isEarlier = (task: Task) => endedAt(task) < revision.meta.createdAt;
    const isReplaced = tasks.some((task) => isLive(task) && task.status.state === "running");
    if (!isReplaced || !tasks.filter(hasExited).every(isEarlier))
      return fail("its tasks do not keep running");
    context.builder.requeueAt(after(now, stableMsMin));
    return "waiting";
  }
  const dependency = outcome === "updating" ? dependencyWaitReason(service, view) : null;
  if (dependency !== null && status !== null && findHoldReason(status) === null) {
    const progressAt = tasks.reduce(
      (at, { meta }) => laterInstant(at, meta.createdAt),
      status.startedAt,
    );
    const minutes = progressDeadlineMs / 60_000;
    if (isOverdue(context, progressAt))
      return fail(`it still ${dependency} after ${minutes} minutes`);
  }
  return outcome === "deployed" && isStable(context, service, tasks) ? "done" : "waiting";
}

/** Many applications exit until their new database accepts connections, and rely on being restarted. */
function hasStartingNeighbor(context: RolloutContext, service: Service): boolean {
  const { view, now, services, builder } = context;
  return services.some((other) => {
    if (other.id === service.id || other.updateStatus !== null || isJob(other.spec)) return false;
    const tasks = [...view.table("tasks").by("service", other.id)];
    if (tasks.some(({ status }) => isTerminal(status.state))) return false;
    return tasks.some(({ desired, runningAt }) => {
      if (desired !== "running" || isOverdue(context, other.meta.createdAt)) return false;
      if (runningAt == null) return true;
      const readyAt = after(runningAt, firstStartMsMax);
      if (readyAt > now) builder.requeueAt(readyAt);
      return readyAt > now;
    });
  });
}

function isStable(context: RolloutContext, service: Service, tasks: readonly Task[]): boolean {
  const { now, rollout, builder } = context;
  const { updateStatus: status, spec } = service;
  const hasLasted = (since: InstantMs) => {
    // A time in the future was written before the clock was set back.
    const at = since > now ? rollout.phaseStartedAt : since;
    if (after(at, stableMsMin) > now) builder.requeueAt(after(at, stableMsMin));
    return after(at, stableMsMin) <= now;
  };
  if (status?.completedAt != null) return hasLasted(status.completedAt);
  const current = tasks.filter((task) => isLive(task) || task.status.state === "complete");
  if (current.length === 0) {
    // A global service may have no node.
    return spec.mode.kind === "replicated"
      ? spec.mode.replicas === 0
      : hasLasted(rollout.phaseStartedAt);
  }
  return current.every(
    ({ status: { state, isUnready }, runningAt }) =>
      state === "complete" || (state === "running" && !isUnready && hasLasted(runningAt ?? now)),
  );
}

function findStuckTask(context: RolloutContext, tasks: readonly Task[]): string | null {
  const { view, now, rollout } = context;
  const hasRun = tasks.some(({ runningAt }) => runningAt != null);
  for (const task of tasks.filter(isLive)) {
    const { state, reason, error, isUnready } = task.status;
    const isUnplaceable = reason?.kind === "no-suitable-node";
    if (isUnplaceable && !hasRun && after(task.meta.createdAt, unplaceableMsMax) <= now) {
      return `its tasks fit on no node: ${error}`;
    }
    const waitsSince = task.status.appliedAt ?? task.status.at;
    const isShutOut =
      reason?.kind === "second-writer" && after(waitsSince, otherWriterMsMax) <= now;
    if (isShutOut) return `a task cannot start: ${error}`;
    if ((state === "running" && !isUnready) || state === "complete") continue;
    // In this phase, the steps that it waits for have their own timeout.
    if (rollout.phase === "steps" && taskWaitReason(task, view) !== null) continue;
    // An update judges its own tasks, and does not wait for those that never fitted.
    const isUpdated = view.table("services").get(task.serviceId)?.updateStatus != null;
    if (!isUpdated && isOverdue(context, task.meta.createdAt)) {
      return `task ${task.id} is not ready after ${progressDeadlineMs / 60_000} minutes`;
    }
  }
  return null;
}

function isOverdue({ rollout, now }: RolloutContext, since: InstantMs): boolean {
  return Math.max(since, rollout.phaseStartedAt) + progressDeadlineMs <= now;
}

/** Covers the errors that no update judges, such as those of a new service. */
function findFailingRoute({ rollout }: RolloutContext, service: Service): string | null {
  if (rollout.phase !== "update" || service.spec.update?.failureAction === "continue") return null;
  // Canaries are compared with the other tasks.
  if (service.canary != null) return null;
  const failing = service.failingRoutes?.find(
    ({ since, downServiceId }) => since >= rollout.phaseStartedAt && downServiceId === null,
  );
  if (failing === undefined) return null;
  return `${failing.errors} of ${failing.requests} requests to ${failing.route} got a 5xx status`;
}

/** Names the newest task of the deployment that has failed, or else the newest one that has run. */
function describeFailure(
  { view, revision }: RolloutContext,
  { id, spec: { name }, specVersion, updateStatus }: Service,
  clause: string,
  error: string | undefined,
): RolloutFailure {
  const since = revision.meta.createdVersion ?? 0;
  const isRestored = updateStatus?.state.startsWith("rollback");
  const tasks = [...withOneOffTasks(view, id)]
    .filter(({ oneOff }) => oneOff === undefined || oneOff.kind === "step")
    .filter((task) => task.specVersion > since && !(isRestored && task.specVersion === specVersion))
    .sort(compareAge);
  // A deployment that repeats a failed one changes no spec.
  const failed =
    tasks.findLast(isOwnFailure) ??
    (specVersion > since
      ? undefined
      : [...view.table("tasks").by("service", id)]
          .filter((task) => task.specVersion === specVersion)
          .sort(compareAge)
          .findLast(isOwnFailure));
  const taskId =
    updateStatus?.failedTaskId ??
    (failed ?? tasks.findLast(({ runningAt }) => runningAt != null))?.id;
  // The failure of canaries begins with the message.
  const detail = error?.startsWith(clause) ? error.slice(`${clause}: `.length) || undefined : error;
  return {
    message: `service ${name}: ${toFailureCause(clause)}`,
    // The message of a step names its exit code.
    error: failed?.oneOff && failed.status.exitCode ? undefined : (failed?.status.error ?? detail),
    task: taskId === undefined ? undefined : { id: taskId, serviceName: name },
  };
}
