/** Judges one service of a deployment. Its update, its steps and its tasks are the evidence. */

import { getText } from "../../../../lib/advice.ts";
import type { CauseCode } from "../../../../lib/cause-codes.ts";
import { after, type InstantMs, laterInstant } from "../../../../lib/clock.ts";
import { filterInSteps, type Steps } from "../../../../lib/steps.ts";
import {
  dependencyWaitReason,
  hasCompleted,
  isVersionAdmitted,
  listAwaitedJobs,
  listDependencies,
  taskWaitReason,
} from "../../../../manager/common/dependencies.ts";
import { isDirty } from "../../../../manager/common/dirty.ts";
import { progressDeadlineMs, unplaceableMsMax } from "../../../../manager/common/limits.ts";
import { describeRunFailure, findRunWaitReason } from "../../../../manager/common/migrations.ts";
import { groupBySlot, isLive } from "../../../../manager/common/slots.ts";
import {
  findStartFailure,
  hasFailedByExit,
  hasSucceeded,
} from "../../../../manager/common/task-outcome.ts";
import { hasOutdatedTasks } from "../../../../manager/control/rollback-target.ts";
import { isRetriedWithoutLimit, runEndedAt } from "../../../../manager/orchestrator/jobs.ts";
import { endedAt, isFinished } from "../../../../manager/orchestrator/restart.ts";
import { isJob, type Service, type UpdateStatus } from "../../../../model/service.ts";
import { isAsleep } from "../../../../model/sleep.ts";
import type { Task } from "../../../../model/task.ts";
import { isTerminal } from "../../../../model/task-state.ts";
import type { View } from "../../../../store/types.ts";
import { findFailedCopy } from "../../../volumes/control/initial-copies/state.ts";
import { type Hold, stableMsMin } from "../../model/deployment.ts";

/** @limit Stacks and revisions: Wait of a deployment for the other writer of a database to stop, in milliseconds. */
const otherWriterMsMax = 20_000;
/** A task that fails after this time has worked, so its spec is not to blame. */
const provenMs = 60_000;

export interface JudgeContext {
  readonly view: View;
  readonly now: InstantMs;
  /** A rollback after this Raft index has taken the service's version back. */
  readonly rollbacksAfter: number;
  /** The time from which deadlines and the ends of tasks count. */
  readonly startedAt: InstantMs;
  readonly requeueAt: (at: InstantMs) => void;
}

export type Verdict =
  | { readonly state: "deployed" }
  /** All tasks have the version. They are `starting`, or they work and are `watched` for a while. */
  | { readonly state: "starting" | "watched" }
  /** The update is `rolling` while it replaces tasks, and `waiting` before that. */
  | { readonly state: "waiting" | "rolling" }
  | { readonly state: "held"; readonly hold: Exclude<Hold, "failure"> }
  | Trouble;

export interface Trouble {
  /** A service that is `crashing` or `stuck` may still recover by itself. */
  readonly state: "crashing" | "stuck" | "paused" | "failed" | "rolled back";
  readonly clause: string;
  /** Absent if the service's tasks show the cause. */
  readonly code?: CauseCode;
  readonly error?: string | undefined;
}

export function isTrouble(verdict: Verdict): verdict is Trouble {
  return "clause" in verdict;
}

export function* judgeService(context: JudgeContext, service: Service): Steps<Verdict> {
  const { view } = context;
  const { release, updateStatus: status, job } = service;
  const stop = findStop(context, service);
  if (stop !== null) return stop;
  if (release != null || findRunWaitReason(service) !== null) return { state: "waiting" };
  if (job?.scheduledAt !== undefined || job?.restoredAt !== undefined || isAsleep(service)) {
    return { state: "deployed" };
  }
  if (status?.state === "updating" || status?.state === "rollback_started") {
    return yield* judgeUpdate(context, service, status);
  }
  // The leader has not begun the update yet.
  if (status === null && !isJob(service.spec) && hasOutdatedTasks(view, service)) {
    return { state: "rolling" };
  }
  const tasks = yield* listCurrentTasks(view, service);
  if (isJob(service.spec)) return judgeJob(context, service, tasks);
  return yield* judgeTasks(context, service, tasks);
}

/** Returns true if the service's version waits to begin, or has not replaced all tasks yet. */
export function isRollingOut(view: View, service: Service): boolean {
  const { release, updateStatus: status } = service;
  if (release != null) return release.phase !== "failed";
  if (status?.state === "updating" || status?.state === "rollback_started") return true;
  if (isJob(service.spec) || status?.state.endsWith("paused")) return false;
  if (status === null && hasOutdatedTasks(view, service)) return true;
  return (
    !isVersionAdmitted(service, view) &&
    [...view.table("tasks").by("service", service.id)].some(isLive)
  );
}

/** Finds what the orchestrator has already decided against the version. */
function findStop({ view, rollbacksAfter }: JudgeContext, service: Service): Trouble | null {
  const { release, updateStatus: status, job, specVersion } = service;
  if (release?.phase === "failed") {
    return { state: "failed", clause: release.failure ?? "its release has failed" };
  }
  const isTakenBack = specVersion > rollbacksAfter;
  const state =
    isTakenBack && status?.state.startsWith("rollback")
      ? "rolled back"
      : status?.state.endsWith("paused") && "paused";
  if (status && state) {
    return { state, clause: status.message, error: status.wasHeld ? undefined : status.failure };
  }
  if (isTakenBack && job?.restoredAt !== undefined) {
    return { state: "rolled back", clause: "the job was rolled back" };
  }
  const failedCopy = findFailedCopy(service, view);
  return failedCopy === null ? null : { state: "failed", clause: getText(failedCopy) };
}

/** An update judges the tasks that it starts, but waits for ever for one that it cannot start. */
function* judgeUpdate(
  context: JudgeContext,
  service: Service,
  status: UpdateStatus,
): Steps<Verdict> {
  const { view } = context;
  const { kind } = status.reason ?? {};
  if (kind === "paused-by-user") return { state: "held", hold: "user" };
  if (kind === "held") {
    const isHeld = hasLasted(context, service.canary?.phaseStartedAt ?? status.startedAt);
    return isHeld ? { state: "held", hold: "promotion" } : { state: "rolling" };
  }
  const tasks = yield* listCurrentTasks(view, service);
  const blocked = findBlockedTask(context, tasks);
  if (blocked !== null) return blocked;
  const dependency = dependencyWaitReason(service, view);
  if (dependency === null) return { state: kind === "waiting" ? "waiting" : "rolling" };
  const progressAt = tasks.reduce(
    (at, { meta }) => laterInstant(at, meta.createdAt),
    status.startedAt,
  );
  return isOverdue(context, progressAt) && !awaitsMigration(view, service)
    ? { state: "stuck", clause: `it still ${dependency} after ${describeDeadline()}` }
    : { state: "waiting" };
}

function judgeJob(context: JudgeContext, service: Service, tasks: readonly Task[]): Verdict {
  const { view } = context;
  if (hasCompleted(service, view)) return { state: "deployed" };
  const clause = describeRunFailure(service) ?? "the job has failed";
  if (runEndedAt(service, view) !== null) return { state: "failed", clause };
  if (tasks.some(isRetriedWithoutLimit)) return { state: "crashing", clause };
  const stuck = findBlockedTask(context, tasks) ?? findLateTask(context, service, tasks);
  return stuck ?? { state: "starting" };
}

function* judgeTasks(
  context: JudgeContext,
  service: Service,
  tasks: readonly Task[],
): Steps<Verdict> {
  const { view, now, startedAt } = context;
  const { spec } = service;
  const current = yield* filterInSteps(tasks, (task) => isLive(task) || hasSucceeded(task));
  const exited = yield* filterInSteps(tasks, hasFailedByExit);
  const clause = "its tasks do not keep running";
  if (exited.length > 0) {
    const slots = [...(yield* groupBySlot(tasks)).values()];
    const abandoned = slots.flatMap((slot) => (isFinished(slot) && slot.newest) || []);
    const isNew = (task: Task) => hasFailedByExit(task) && endedAt(task) >= startedAt;
    if (abandoned.some(isNew)) return { state: "failed", clause };
    if (!hasWorked(tasks, exited, now)) {
      // A task that has failed before the deployment decides nothing if it has a replacement.
      if (exited.some(isNew)) return { state: "crashing", clause };
      if (current.some(isReady)) return { state: "starting" };
      if (exited.length > 1 || !current.some(isLive)) return { state: "crashing", clause };
      const stuck = findBlockedTask(context, current) ?? findLateTask(context, service, current);
      return stuck ?? { state: "waiting" };
    }
    if (current.length === 0 && startedAt < now) return { state: "failed", clause };
  }
  const awaited = yield* filterInSteps(current, (task) => !isExcused(service, task));
  const stuck = findBlockedTask(context, current) ?? findLateTask(context, service, awaited);
  if (stuck !== null) return stuck;
  const working = yield* filterInSteps(awaited, (task) => isReady(task) || hasSucceeded(task));
  const wanted = spec.mode.kind === "replicated" ? spec.mode.replicas : 0;
  const isComplete = current.length > 0 ? working.length === awaited.length : wanted === 0;
  const isLooping = awaited.some(({ failingSince }) => isOverdue(context, failingSince ?? now));
  if (isLooping && !isComplete) return { state: "crashing", clause };
  if (!isComplete) {
    const isWaiting = !isVersionAdmitted(service, view) || current.every(isUnplaceable);
    return { state: isWaiting && current.length > 0 ? "waiting" : "starting" };
  }
  // A global service may have no node, or the orchestrator may not have seen it yet.
  const earliest = current.length === 0 && spec.mode.kind === "global" ? startedAt : 0;
  const runningAt = working.reduce(
    (at, task) => (hasSucceeded(task) ? at : laterInstant(at, task.runningAt ?? endedAt(task))),
    earliest as InstantMs,
  );
  if (hasLasted(context, runningAt)) return { state: "deployed" };
  return isLooping ? { state: "crashing", clause } : { state: "watched" };
}

/** An update that has ended has accepted the slots that never fitted, and the failures that it tolerates. */
function isExcused({ updateStatus, spec: { update } }: Service, task: Task): boolean {
  if (updateStatus?.completedAt == null) return false;
  const isTolerant = update?.failureAction === "continue" || (update?.maxFailureRatio ?? 0) > 0;
  return isUnplaceable(task) || (isTolerant && task.failingSince !== undefined);
}

function isUnplaceable({ status }: Task): boolean {
  return status.reason?.kind === "no-suitable-node";
}

function listCurrentTasks(view: View, service: Service): Steps<readonly Task[]> {
  return filterInSteps(
    view.table("tasks").by("service", service.id),
    (task) =>
      task.desired !== "remove" &&
      task.jobIteration === service.job?.iteration &&
      !isDirty(task, service, view),
  );
}

/** Returns true if a task has run clearly longer than those that have failed. */
function hasWorked(tasks: readonly Task[], exited: readonly Task[], now: InstantMs): boolean {
  const runMs = (task: Task) => {
    const end = isTerminal(task.status.state) ? endedAt(task) : now;
    return end - (task.runningAt ?? end);
  };
  const longestMs = exited.reduce((longest, task) => Math.max(longest, runMs(task)), 0);
  const neededMs = Math.min(provenMs, Math.max(stableMsMin, 2 * longestMs));
  return tasks.some((task) => hasSucceeded(task) || runMs(task) > neededMs);
}

/** Finds a task whose reason for waiting is unlikely to go away. */
function findBlockedTask({ now }: JudgeContext, tasks: readonly Task[]): Trouble | null {
  const hasRun = tasks.some(({ runningAt }) => runningAt != null);
  for (const task of tasks.filter(isLive)) {
    const { reason, error } = task.status;
    if (isUnplaceable(task) && !hasRun && after(task.meta.createdAt, unplaceableMsMax) <= now) {
      return { state: "stuck", clause: `its tasks fit on no node: ${error}` };
    }
    if (reason?.kind === "second-writer" && after(endedAt(task), otherWriterMsMax) <= now) {
      return { state: "stuck", clause: `a task cannot start: ${error}` };
    }
  }
  return null;
}

function findLateTask(
  context: JudgeContext,
  service: Service,
  tasks: readonly Task[],
): Trouble | null {
  const { view, now } = context;
  for (const task of tasks) {
    const failure = findStartFailure(task, now);
    if (failure === null || failure.dueAt > now) continue;
    return { state: "failed", clause: `task ${task.id} has not started: ${failure.cause}` };
  }
  const late = tasks.find(
    (task) =>
      isLive(task) &&
      !isReady(task) &&
      !isTerminal(task.status.state) &&
      isOverdue(context, task.meta.createdAt),
  );
  if (late === undefined) return null;
  // Steps and jobs have their own timeout.
  if (taskWaitReason(late, view) !== null && awaitsMigration(view, service)) return null;
  const clause = `task ${late.id} is not ready after ${describeDeadline()}`;
  return { state: "stuck", clause, error: late.status.error ?? undefined };
}

function awaitsMigration(view: View, service: Service): boolean {
  const isRunning = (job: Service) => isJob(job.spec) && runEndedAt(job, view) === null;
  return (
    listAwaitedJobs(service, view).some(isRunning) ||
    listDependencies(service, view).some(({ release }) => release && release.phase !== "failed")
  );
}

function isReady(task: Task): boolean {
  return isLive(task) && task.status.state === "running" && !task.status.isUnready;
}

function hasLasted({ now, startedAt, requeueAt }: JudgeContext, since: InstantMs): boolean {
  // A time in the future was written before the clock was set back.
  const dueAt = after(since > now ? startedAt : since, stableMsMin);
  if (dueAt > now) requeueAt(dueAt);
  return dueAt <= now;
}

export function isOverdue({ startedAt, now }: JudgeContext, since: InstantMs): boolean {
  return Math.max(since, startedAt) + progressDeadlineMs <= now;
}

function describeDeadline(): string {
  return `${progressDeadlineMs / 60_000} minutes`;
}
