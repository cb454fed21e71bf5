/** Decides what happens to canaries that are starting or being held: wait, promote or abort. */
import { abbreviate } from "../../lib/abbreviate.ts";
import { after, type InstantMs, nsPerMs } from "../../lib/clock.ts";
import { formatGoDuration } from "../../lib/format-duration.ts";
import { type CanaryPolicy, currentTraffic, findCheckJob } from "../../model/canary.ts";
import { waitsForBlockedNode } from "../../model/node-conditions.ts";
import { type CanaryState, isJob, type Service, startNextRun } from "../../model/service.ts";
import { hasEndedWithNode, type Task } from "../../model/task.ts";
import {
  heldAtCanaries,
  heldForRequests,
  heldWithoutCheck,
  type UpdateMessage,
} from "../../model/update-reason.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action } from "../../store/types.ts";
import { progressDeadlineMs } from "../common/limits.ts";
import { isInFuture, isLive, type Slot } from "../common/slots.ts";
import { findStartFailure, hasFailedByExit, hasSucceeded } from "../common/task-outcome.ts";
import type { ReconcileContext } from "./context.ts";
import { isInterrupted, isOwnFailure } from "./restart.ts";

/** How often the tasks of a check job are examined. */
const checkPollMs = 500;
/** After this wait for requests, the update is reported as held, so that commands stop waiting for it. */
export const requestsWaitMs = 60_000;
/** How long the old tasks stay after a blue-green switch, so that a rollback takes effect immediately. */
export const keepOldTasksMs = 30_000;

const withItsNode = "with its node, and its restart policy does not replace it";

export interface HoldDecision extends UpdateMessage {
  readonly state: CanaryState;
  /** The write that starts the check job. It belongs in the same group as the new state. */
  readonly startsCheck?: Action;
}

export function enterPhase(
  state: CanaryState,
  phase: CanaryState["phase"],
  now: InstantMs,
  abortReason: string | null = null,
): CanaryState {
  return { ...state, phase, phaseStartedAt: now, abortReason };
}

export function promote(state: CanaryState, policy: CanaryPolicy, now: InstantMs): CanaryState {
  return enterPhase(state, policy.isBlueGreen ? "switched" : "promoted", now);
}

export function describePromotion({ spec }: Service, { isBlueGreen }: CanaryPolicy): string {
  if (!isBlueGreen) return "canaries promoted";
  return `canaries promoted; the old tasks stay for ${formatMs(keepOldTasksMs)}, during which "shoal service abort ${spec.name}" switches back`;
}

export function decideHold(
  context: ReconcileContext,
  state: CanaryState,
  policy: CanaryPolicy,
  slots: readonly Slot[],
): HoldDecision {
  const { service, now, builder, isDirty } = context;
  const current = slots.flatMap((slot) =>
    slot.tasks.filter((task) => !isDirty(task) && !isInterrupted(task, slot)),
  );
  const failed = current.find((task) => hasFailedByExit(task) || hasEndedWithNode(task));
  if (failed !== undefined && service.spec.update?.failureAction !== "continue") {
    const reason = `canary task ${failed.id} has ended ${describeEnd(failed)}`;
    return abort(blame(state, failed), reason, now);
  }
  const traffic = currentTraffic(service);
  if (traffic?.verdict === "bad") return abort(state, traffic.comparison, now);
  const isWorking = (task: Task) =>
    hasSucceeded(task) || (isLive(task) && task.status.state === "running");
  const isClockBack = isInFuture(state.phaseStartedAt, now);
  if (current.filter(isWorking).length < policy.count) {
    const message = `starting ${countCanaries(policy)}`;
    // A wait for a blocked node is no fault of the canaries, so their deadline starts again.
    const renewAt = after(state.phaseStartedAt, progressDeadlineMs / 2);
    const isBlocked = current.some((task) => isLive(task) && waitsForBlockedNode(task));
    if (renewAt > now) builder.requeueAt(renewAt);
    if (state.phase !== "starting" || isClockBack || (isBlocked && renewAt <= now)) {
      return { state: { ...enterPhase(state, "starting", now), check: null }, message };
    }
    const starting = current.filter((task) => isLive(task) && !isWorking(task));
    return findStartAbort(context, state, starting) ?? { state, message };
  }
  const held =
    state.phase === "holding" && !isClockBack ? state : enterPhase(state, "holding", now);
  if (policy.checkJob !== null && held.check?.hasPassed !== true) {
    return decideCheck(context, held, policy.checkJob);
  }
  const { promoteAfterMs } = policy;
  if (promoteAfterMs === null || service.isUpdatePaused === true) {
    return { state: held, ...heldAtCanaries(service.spec.name, countCanaries(policy)) };
  }
  const promoteAt = after(held.phaseStartedAt, promoteAfterMs);
  if (promoteAt <= now) return decidePromotion(context, held, policy, promoteAt);
  builder.requeueAt(promoteAt);
  const condition = `after ${formatMs(promoteAfterMs)} without a failure`;
  return { state: held, message: `observing ${countCanaries(policy)}, to promote ${condition}` };
}

/** Returns null while the canaries that are starting may still do so. */
function findStartAbort(
  { service, now, builder }: ReconcileContext,
  state: CanaryState,
  starting: readonly Task[],
): HoldDecision | null {
  const deadline = after(state.phaseStartedAt, progressDeadlineMs);
  const toleratesFailures = service.spec.update?.failureAction === "continue";
  for (const task of starting) {
    const failure = findStartFailure(task, now);
    if (failure === null) continue;
    if (deadline <= now || (failure.dueAt <= now && !toleratesFailures)) {
      const reason = `canary task ${task.id} did not start: ${failure.cause}`;
      return abort({ ...state, failedTaskId: task.id }, reason, now);
    }
    if (failure.dueAt > now) builder.requeueAt(failure.dueAt);
  }
  builder.requeueAt(deadline);
  if (deadline > now) return null;
  const explained = starting.find(({ status }) => status.error !== null);
  const reason = `the canaries did not start within ${formatMs(progressDeadlineMs)}`;
  return abort(explained === undefined ? state : blame(state, explained), reason, now);
}

/** The rows of canaries are removed, so the state keeps the error of the one that has failed. */
function blame(state: CanaryState, { id, status: { error } }: Task): CanaryState {
  const detail = error !== null && { abortError: abbreviate(error, 2_000) };
  return { ...state, ...detail, failedTaskId: id };
}

/** Canaries that have served too few requests are no verdict, so they stay until more arrive. */
function decidePromotion(
  { service, now, builder }: ReconcileContext,
  state: CanaryState,
  policy: CanaryPolicy,
  dueAt: InstantMs,
): HoldDecision {
  const { served = 0, verdict = "good", comparison = "" } = currentTraffic(service) ?? {};
  const { requestsMin } = policy;
  if (requestsMin === 0 || (served >= requestsMin && verdict === "good")) {
    return { state: promote(state, policy, now), message: describePromotion(service, policy) };
  }
  const reason =
    served < requestsMin
      ? `the canaries have served ${served} of the ${requestsMin} requests that a promotion needs`
      : `${comparison}, which is not conclusive yet`;
  const holdAt = after(dueAt, requestsWaitMs);
  if (holdAt <= now) return { state, ...heldForRequests(service.spec.name, reason) };
  builder.requeueAt(holdAt);
  return { state, message: `waiting for requests: ${reason}` };
}

/** A job that is missing or has not finished is no verdict, so the canaries stay held. */
function decideCheck(
  { view, now, builder, service: { spec } }: ReconcileContext,
  state: CanaryState,
  reference: string,
): HoldDecision {
  builder.requeueAt(after(now, checkPollMs));
  const service = findCheckJob(spec.labels, (name) =>
    [...view.table("services").by("name", name)].find((candidate) => isJob(candidate.spec)),
  );
  if (service?.job === undefined) {
    const held = heldWithoutCheck(spec.name, reference);
    return { state: state.check === null ? state : { ...state, check: null }, ...held };
  }
  const jobName = service.spec.name;
  const message = `waiting for the check job ${jobName}`;
  // A later run has also started after the canaries, so it can decide instead.
  const { iteration } = service.job;
  if (state.check === null || iteration < state.check.iteration) {
    const job = startNextRun(service.job, now);
    const check = { iteration: job.iteration, hasPassed: false };
    const startsCheck = updateRow("services", service, { job });
    return { state: { ...state, check }, message, startsCheck };
  }
  const tasks = [...view.table("tasks").by("service", service.id)].filter(
    ({ jobIteration }) => jobIteration === iteration,
  );
  if (tasks.some(isOwnFailure)) return abort(state, `the check job ${jobName} has failed`, now);
  if (hasCompleted(service, tasks)) {
    return { state: { ...state, check: { iteration, hasPassed: true } }, message };
  }
  return tasks.some(hasEndedWithNode) && !tasks.some(isLive)
    ? abort(state, `the check job ${jobName} has ended ${withItsNode}`, now)
    : { state, message };
}

function describeEnd(task: Task): string {
  if (hasEndedWithNode(task)) return withItsNode;
  const { state, exitCode } = task.status;
  return `(${state})${exitCode ? ` with exit code ${exitCode}` : ""}`;
}

function hasCompleted({ spec: { mode } }: Service, tasks: readonly Task[]): boolean {
  const completed = tasks.filter(({ status }) => status.state === "complete").length;
  const needed = mode.kind === "replicated-job" ? mode.totalCompletions : 1;
  return completed >= Math.max(1, needed) && !tasks.some(isLive);
}

function abort(state: CanaryState, reason: string, now: InstantMs): HoldDecision {
  const message = `aborting the canaries: ${reason}`;
  return { state: enterPhase(state, "aborting", now, reason), message };
}

function countCanaries({ count }: CanaryPolicy): string {
  return count === 1 ? "1 canary" : `${count} canaries`;
}

function formatMs(durationMs: number): string {
  return formatGoDuration(durationMs * nsPerMs);
}
