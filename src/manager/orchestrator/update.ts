/**
 * Plans rolling updates and rollbacks from the stored rows alone. It chooses the slots to replace
 * and the update's next state (swarmkit manager/orchestrator/update).
 */

import { after, type InstantMs, laterInstant, nsPerMs } from "../../lib/clock.ts";
import { filterInSteps, mapInSteps, type Steps, sortInSteps } from "../../lib/steps.ts";
import { readCanaryPolicy } from "../../model/canary.ts";
import { defaultUpdate } from "../../model/defaults.ts";
import { waitsForBlockedNode } from "../../model/node-conditions.ts";
import {
  readUpdateTraffic,
  type Service,
  type UpdateConfig,
  type UpdateState,
  type UpdateStatus,
} from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import {
  pausedByUser,
  rollbackCompleted,
  rolledBack,
  type UpdateMessage,
  updateMessage,
  withMessage,
} from "../../model/update-reason.ts";
import { checkRow, updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import { dependencyWaitReason } from "../common/dependencies.ts";
import { findDiskHold } from "../common/disk-hold.ts";
import { blockedSlotPollMs, progressDeadlineMs, trafficHoldMs } from "../common/limits.ts";
import { setDesiredState } from "../common/rows.ts";
import { isInFuture, isLive, nodeLossReason, type Slot, stopGraceMs } from "../common/slots.ts";
import { findStartFailure, hasSucceeded } from "../common/task-outcome.ts";
import { describeHttpErrors, readRollbackErrors } from "../common/update-errors.ts";
import { rollBackAutomatically, type UpdateFailure } from "./automatic-rollback.ts";
import { findBlockedSlots } from "./blocked-slots.ts";
import type { ReconcileContext } from "./context.ts";
import { isKeptByFeature } from "./kept-tasks.ts";
import { createSuccessor, endedAt, isInterrupted } from "./restart.ts";
import { canStartFirst } from "./start-first.ts";
import { isAttemptOfUpdate, isCreatedByUpdate } from "./update-tasks.ts";

export interface UpdatePlan {
  /** The slots whose tasks must be replaced now. */
  readonly slotsToReplace: ReadonlySet<Slot>;
  /** The write to the service's row, if any. It must be the last group. */
  readonly service: Action | null;
  /** True if that write changes the spec, which invalidates all other plans for the service. */
  readonly rollsBack: boolean;
}
const progressMessage = "update in progress";
const emptyPlan: UpdatePlan = { slotsToReplace: new Set(), service: null, rollsBack: false };

/** The numbers of the settled slots that a plan does not read. */
export interface UnreadSlots {
  readonly total: number;
  /** Those that wait for the update, behind the slots that are read. */
  readonly outdated: number;
  /** Those that the update has replaced, and those of them that had not run before. */
  readonly tried: number;
  readonly revived: number;
}
export const noUnreadSlots: UnreadSlots = { total: 0, outdated: 0, tried: 0, revived: 0 };

/** The state of one slot in the current update. */
interface SlotProgress {
  readonly slot: Slot;
  /** True if this update has replaced the slot's tasks. */
  readonly tried: boolean;
  /** When the new task started running, failed or timed out. Null until then. */
  readonly settledAt: InstantMs | null;
  /** Why the slot counts as failed. */
  readonly failed: UpdateFailure | null;
  /** When the new task times out. */
  readonly deadline: InstantMs | null;
  /** True if the new task currently fits on no node. */
  readonly isStuck: boolean;
  /** True if the task that this update replaced had been running. */
  readonly ranBefore: boolean;
}

/**
 * Plans the next step of a service's update for the given slots. The update's progress is derived
 * from the rows: its tasks have the service's spec version and were created after it started.
 */
export function* planUpdate(
  context: ReconcileContext,
  slots: readonly Slot[],
  unread: UnreadSlots,
): Steps<UpdatePlan> {
  const { service, now, builder } = context;
  const status = service.updateStatus;
  if (status?.state === "paused" || status?.state === "rollback_paused") return emptyPlan;
  const pausePlan = planPause(context);
  if (pausePlan !== null) return pausePlan;
  if (isInProgress(status) && status.startedAt > now) {
    // The clock was set back. Reset the start time, or new tasks would not count toward this update
    // and all slots would be replaced at once.
    const updateStatus = { ...status, startedAt: now };
    return { ...emptyPlan, service: updateRow("services", service, { updateStatus }) };
  }
  if (!isInProgress(status)) {
    const dirty = yield* filterInSteps(slots, (slot) => isSlotDirty(context, slot));
    if (dirty.length === 0) return emptyPlan;
  }
  const config = activeUpdateConfig(service);
  const delayMs = config.delayNs / nsPerMs;
  const progress = yield* mapInSteps(slots, (slot) => slotProgress(context, slot, config));
  // Update slots without a running task first. This causes no downtime, and prevents their old
  // tasks from using the capacity that the update frees.
  const remainingSlots = yield* sortInSteps(
    yield* filterInSteps(progress, ({ slot, tried }) => !tried && isSlotDirty(context, slot)),
    (a, b) => Number(hasRunning(a.slot)) - Number(hasRunning(b.slot)),
  );
  // The move of a volume replaces the tasks of its slot after the data has been copied.
  const replaceableSlots = yield* withoutBlockedSlots(
    context,
    yield* filterInSteps(
      remainingSlots,
      ({ slot }) =>
        !slot.live.some((task) => isKeptByFeature(task, context.view)) &&
        // No task stops while its replacement would have to wait.
        !(hasRunning(slot) && dependencyWaitReason(service, context.view) !== null),
    ),
    slots,
  );
  if (!isInProgress(status)) {
    if (remainingSlots.length === 0) return emptyPlan;
    const slotsToReplace = nextBatch(replaceableSlots, config.parallelism, 0);
    return { slotsToReplace, service: startUpdate(context), rollsBack: false };
  }

  const tried = progress.filter((entry) => entry.tried);
  const traffic = readUpdateTraffic(service);
  const total = remainingSlots.length + tried.length + unread.outdated + unread.tried;
  const failure =
    findTaskFailure(config, tried, total) ?? toTrafficFailure(traffic?.failure ?? null);
  if (failure !== null && config.failureAction !== "continue") {
    return applyFailureAction(context, status, config, failure);
  }
  if (waitsForResponses(context)) return emptyPlan;

  let inProgressCount = -countNonBlockingSlots(tried, unread);
  let monitorEndsAt = now;
  for (const { slot, settledAt, deadline } of tried) {
    stopPredecessorsOfCompleted(context, slot);
    if (settledAt !== null && isInFuture(settledAt, now)) continue;
    const freeAt = settledAt === null ? null : after(settledAt, delayMs);
    if (freeAt === null || freeAt > now) inProgressCount += 1;
    const next = freeAt ?? deadline;
    if (next !== null && next > now) builder.requeueAt(next);
    if (settledAt !== null)
      monitorEndsAt = laterInstant(monitorEndsAt, monitorEnd(settledAt, config));
  }
  if (remainingSlots.length > 0) {
    return {
      ...emptyPlan,
      slotsToReplace: nextBatch(replaceableSlots, config.parallelism, inProgressCount),
    };
  }
  if (inProgressCount > 0) return emptyPlan;
  if (monitorEndsAt > now) {
    builder.requeueAt(monitorEndsAt);
    return emptyPlan;
  }
  const isRollback = status.state === "rollback_started";
  const state = isRollback ? "rollback_completed" : "completed";
  const message = isRollback ? describeRollbackEnd(status) : describeCompletion(service);
  return { ...emptyPlan, service: setUpdateState(service, status, state, message, now) };
}

/** A task that starts first can complete before it is seen running, and has then replaced the old one. */
function stopPredecessorsOfCompleted(
  { builder, isDirty, now }: ReconcileContext,
  slot: Slot,
): void {
  const { newest, live } = slot;
  if (newest === null || isDirty(newest) || !hasSucceeded(newest)) return;
  builder.add(live.filter(isDirty).map((task) => setDesiredState(task, "shutdown", now)));
}

/** Returns true while the update is held because the error rate of its routes has risen. */
export function waitsForResponses({ service, now, builder }: ReconcileContext): boolean {
  const heldUntil = readUpdateTraffic(service)?.heldUntil ?? now;
  // A time that is further away was written before the clock was set back.
  const isHeld = heldUntil > now && heldUntil <= after(now, 2 * trafficHoldMs);
  if (isHeld) builder.requeueAt(heldUntil);
  return isHeld;
}

/** If no task of the service shows what has caused a rollback, its message keeps that. */
function describeRollbackEnd(status: UpdateStatus): UpdateMessage {
  const hasNotStarted = status.failedTaskId !== undefined && status.reason?.kind === "rolled-back";
  if (status.wasHeld || hasNotStarted) return updateMessage(status.message, status.reason);
  const [completed, errors] = [rollbackCompleted(status), readRollbackErrors(status)];
  if (errors === null || completed.reason?.kind !== "rolled-back") return completed;
  return rolledBack(describeHttpErrors(errors), completed.reason.keepsNewPorts);
}

export function describeCompletion(service: Service): string {
  const failure = readUpdateTraffic(service)?.failure;
  return failure ? `update completed, although ${failure}` : "update completed";
}

/**
 * Leaves out the slots that wait for a blocked node. Slots that must leave their node go one at a
 * time, and only while no task is pending, so that two of them never count on the same room.
 */
function* withoutBlockedSlots(
  { service, view, now, builder }: ReconcileContext,
  candidates: readonly SlotProgress[],
  slots: readonly Slot[],
): Steps<readonly SlotProgress[]> {
  // The next task would be held, or would fill its node too.
  if (findDiskHold(service) !== null) {
    builder.requeueAt(after(now, blockedSlotPollMs));
    return [];
  }
  const blocked = candidates.length === 0 ? null : findBlockedSlots(service, view, now);
  if (blocked === null) return candidates;
  const isBeingPlaced = (task: Task) =>
    isBefore(task.status.state, "assigned") && task.status.error === null;
  let mayLeave = !slots.some(({ live }) => live.some(isBeingPlaced));
  return yield* filterInSteps(candidates, ({ slot }) => {
    const isWaiting = blocked.awaitedNode(slot) !== null;
    if (!isWaiting && !blocked.needsOtherNode(slot)) return true;
    // Room on other nodes can appear without a change that concerns this service.
    builder.requeueAt(after(now, blockedSlotPollMs));
    const leaves = mayLeave && !isWaiting;
    if (leaves) mayLeave = false;
    return leaves;
  });
}

/**
 * Counts the unschedulable slots that do not block the update. A slot does not block if it was not
 * running before the update, or if a slot that was not running has taken its capacity. Without
 * this, an update would wait forever when not all replicas fit.
 */
function countNonBlockingSlots(tried: readonly SlotProgress[], unread: UnreadSlots): number {
  const unschedulable = tried.filter(({ isStuck }) => isStuck);
  const newlyRunning = tried.filter(({ settledAt, ranBefore }) => settledAt !== null && !ranBefore);
  const previouslyRunning = unschedulable.filter(({ ranBefore }) => ranBefore);
  return (
    unschedulable.length -
    previouslyRunning.length +
    Math.min(previouslyRunning.length, newlyRunning.length + unread.revived)
  );
}

/**
 * Replaces the tasks of a slot. The update order determines whether the old tasks stop before or
 * after the new one starts.
 */
export function replaceSlotTasks(context: ReconcileContext, slot: Slot): void {
  const { service, view, now } = context;
  const serving = slot.live.filter((task) => isServing(task, view));
  const startsFirst =
    activeUpdateConfig(service).order === "start-first" && canStartFirst(service, slot, view, now);
  const kept = startsFirst ? pickServingTask(serving) : null;
  const stopped = slot.live.filter((task) => task !== kept);
  const anyTask = slot.live[0] ?? slot.newest;
  const nodeId = slot.number > 0 ? null : (anyTask?.nodeId ?? null);
  const hasImages = service.pulledVersion === service.specVersion && slot.number > 0;
  const lastNodeId = hasImages ? (anyTask?.nodeId ?? null) : null;
  context.builder.add([
    checkRow("services", service),
    ...stopped.map((task) => setDesiredState(task, "shutdown", context.now)),
    createSuccessor(context, slot, { slot: slot.number, nodeId, lastNodeId }, stopped, now),
  ]);
}

/** Chooses the task that keeps serving, preferring the oldest running one. */
function pickServingTask(serving: readonly Task[]): Task | null {
  return serving.find((task) => task.status.state === "running") ?? serving[0] ?? null;
}

export function activeUpdateConfig({ spec, updateStatus }: Service): UpdateConfig {
  const update = spec.update ?? defaultUpdate;
  if (updateStatus?.restoresRevision !== true) {
    return updateStatus?.state === "rollback_started" ? (spec.rollback ?? defaultUpdate) : update;
  }
  if (spec.rollback !== null) return spec.rollback;
  // The updates of a service with canaries never reduce its capacity, so its rollback must not either.
  return readCanaryPolicy(spec) === null ? update : { ...update, order: "start-first" };
}

/** Returns how long a new task is monitored. */
function monitorMs(config: UpdateConfig): number {
  return config.monitorNs / nsPerMs;
}

/** Returns when an update stops waiting for a slot that has settled at this time. */
export function monitorEnd(settledAt: InstantMs, config: UpdateConfig): InstantMs {
  return after(after(settledAt, config.delayNs / nsPerMs), monitorMs(config));
}

export function isInProgress(status: UpdateStatus | null): status is UpdateStatus {
  return status?.state === "updating" || status?.state === "rollback_started";
}

/**
 * Returns whether the slot needs a new task. It does not if an up-to-date task is serving, as after
 * the rollback of a start-first update.
 */
function isSlotDirty(context: ReconcileContext, slot: Slot): boolean {
  if (slot.live.length === 0) return slot.newest !== null && context.isDirty(slot.newest);
  const isKept = (task: Task): boolean => !context.isDirty(task) && isServing(task, context.view);
  return slot.live.some((task) => context.isDirty(task)) && !slot.live.some(isKept);
}

/**
 * Returns whether the task can keep serving while a new one starts, which it cannot if it has ended
 * or lost its node.
 */
function isServing(task: Task, view: View): boolean {
  return !isTerminal(task.status.state) && nodeLossReason(task, view) === null;
}

function hasRunning({ live }: Slot): boolean {
  return live.some(({ status }) => status.state === "running");
}

function nextBatch(
  remainingSlots: readonly SlotProgress[],
  parallelism: number,
  inProgressCount: number,
): ReadonlySet<Slot> {
  const batchSize =
    parallelism === 0 ? remainingSlots.length : Math.max(0, parallelism - inProgressCount);
  return new Set(remainingSlots.slice(0, batchSize).map(({ slot }) => slot));
}

/** Returns the tasks that the current update created in the slot, oldest first. */
function tasksCreatedByUpdate(slot: Slot, service: Service): readonly Task[] {
  return slot.tasks.filter((task) => isCreatedByUpdate(task, service));
}

export function slotProgress(
  { service, now }: Pick<ReconcileContext, "service" | "now">,
  slot: Slot,
  config: UpdateConfig,
): SlotProgress {
  const created = tasksCreatedByUpdate(slot, service);
  const attempts = created.filter(
    (task) =>
      isAttemptOfUpdate(task, service) &&
      !(isInterrupted(task, slot) && hasEndedEarly(task, config)),
  );
  const first = attempts[0];
  const previous = slot.tasks.findLast((task) => !created.includes(task));
  const base = {
    slot,
    tried: true,
    settledAt: null,
    failed: null,
    deadline: null,
    isStuck: false,
    ranBefore: previous !== undefined && runningAt(previous) !== null,
  };
  // An interrupted task stays live until its replacement is created.
  if (first === undefined) return { ...base, tried: created.some(isLive) };
  const decidingTask = attempts.find((task) => runningAt(task) !== null || endedOnItsOwn(task));
  if (decidingTask !== undefined) {
    const failed = hasEndedEarly(decidingTask, config) ? toExitFailure(decidingTask) : null;
    return { ...base, settledAt: runningAt(decidingTask) ?? endedAt(decidingTask), failed };
  }
  // A manager stopped all of the update's tasks in this slot, for example by draining a node. Treat
  // the slot as not yet updated.
  if (!attempts.some(isLive)) return { ...base, tried: false };
  const last = attempts.at(-1) ?? first;
  // The task is waiting for its predecessor, which has its own deadline.
  if (last.desired === "ready") return base;
  if (waitsForBlockedNode(last)) return { ...base, isStuck: last.status.state === "pending" };
  const startedAt = attempts.reduce(
    (at, task) => laterInstant(at, task.unblockedAt ?? at),
    slotFreedAt(attempts.find(({ stopReason }) => stopReason !== "node-blocked") ?? first, slot),
  );
  const diagnosis = findStartFailure(last, now);
  const timeoutAt = after(startedAt, progressDeadlineMs);
  // A rollback restores a version that has worked, so its tasks keep the whole time.
  const isCutShort =
    diagnosis !== null && diagnosis.dueAt < timeoutAt && service.updateStatus?.state === "updating";
  const deadline = isCutShort ? diagnosis.dueAt : timeoutAt;
  if (deadline <= now) {
    const failed = toStartFailure(last, diagnosis?.cause ?? null);
    return { ...base, settledAt: deadline, failed, deadline };
  }
  const isStuck = last.status.state === "pending" && last.status.error !== null;
  return { ...base, deadline, isStuck };
}

/**
 * Returns when the slot became free for `task`: at its creation, or when the task that it waited
 * for ended.
 */
function slotFreedAt(task: Task, slot: Slot): InstantMs {
  const old = slot.tasks.find((other) => other.id === task.waitsFor);
  if (old === undefined) return task.meta.createdAt;
  const ended = isTerminal(old.status.state)
    ? endedAt(old)
    : after(old.meta.updatedAt, stopGraceMs(old));
  return laterInstant(task.meta.createdAt, ended);
}

/** Returns whether the task ended without being stopped by a manager or losing its node. */
function endedOnItsOwn({ status }: Task): boolean {
  return status.state === "failed" || status.state === "rejected" || status.state === "complete";
}

/** Returns whether the task ended without success before its monitoring period was over. */
function hasEndedEarly(task: Task, config: UpdateConfig): boolean {
  if (hasSucceeded(task)) return false;
  const ranAt = runningAt(task);
  return (
    endedOnItsOwn(task) && (ranAt === null || endedAt(task) <= after(ranAt, monitorMs(config)))
  );
}

function runningAt(task: Task): InstantMs | null {
  if (task.runningAt !== undefined && task.runningAt !== null) return task.runningAt;
  return task.status.state === "running" ? endedAt(task) : null;
}

function toExitFailure({ id, status }: Task): UpdateFailure {
  return {
    cause: `due to failure or early termination of task ${id}`,
    error: status.error ?? `task ${id} ended too early`,
  };
}

/** The task loses its error when it is stopped, so the failure keeps the last one. */
function toStartFailure({ id, status }: Task, diagnosis: string | null): UpdateFailure {
  const timeout = `it did not run within ${progressDeadlineMs / 60_000} minutes`;
  return {
    cause: `due to failure of task ${id} to start: ${diagnosis ?? timeout}`,
    error: status.error ?? `task ${id} was still ${status.state}, and ${timeout}`,
    failedTaskId: id,
  };
}

function toTrafficFailure(error: string | null): UpdateFailure | null {
  return error === null ? null : { cause: describeHttpErrors(error), error };
}

/** Returns null unless too many slots have failed. */
function findTaskFailure(
  config: UpdateConfig,
  tried: readonly SlotProgress[],
  total: number,
): UpdateFailure | null {
  const failures = tried.filter((entry) => entry.failed !== null);
  const last = failures.reduce<SlotProgress | null>(
    (found, entry) =>
      found === null || (entry.settledAt ?? 0) > (found.settledAt ?? 0) ? entry : found,
    null,
  );
  return last === null || failures.length / total <= config.maxFailureRatio ? null : last.failed;
}

/** Pauses the update or rolls it back. */
function applyFailureAction(
  context: ReconcileContext,
  status: UpdateStatus,
  config: UpdateConfig,
  failure: UpdateFailure,
): UpdatePlan {
  const { service, now } = context;
  const { cause, error } = failure;
  // A rollback is never rolled back, because that could loop forever.
  if (status.state === "rollback_started") {
    const message = `rollback paused ${cause}`;
    return {
      ...emptyPlan,
      service: setUpdateState(service, status, "rollback_paused", message, now),
    };
  }
  if (config.failureAction === "pause") {
    const message = `update paused ${cause}`;
    return { ...emptyPlan, service: setUpdateState(service, status, "paused", message, now) };
  }
  const traffic = status.traffic?.failure === error && { traffic: status.traffic };
  const rollback = rollBackAutomatically(context, failure, { ...traffic });
  if (typeof rollback !== "string") return { ...emptyPlan, service: rollback, rollsBack: true };
  const message = `update paused ${cause}: ${rollback}`;
  return { ...emptyPlan, service: setUpdateState(service, status, "paused", message, now) };
}

function startUpdate(context: ReconcileContext): Action {
  const updateStatus = updateInProgress(context, progressMessage);
  return updateRow("services", context.service, { updateStatus });
}

export function updateInProgress(
  { view, now }: Pick<ReconcileContext, "view" | "now">,
  message: UpdateMessage | string,
): UpdateStatus {
  return {
    state: "updating",
    startedAt: now,
    startedVersion: view.index,
    completedAt: null,
    ...(typeof message === "string" ? { message } : message),
  };
}

/**
 * Replaces no task while a user has paused the update. The state stays `updating`, because the
 * Docker CLI takes `paused` for a failure. Returns null if the update may continue.
 */
function planPause(context: ReconcileContext): UpdatePlan | null {
  const { service } = context;
  const status = service.updateStatus;
  const message = pausedByUser(service.spec.name);
  const isShownAsPaused = status?.reason?.kind === "paused-by-user";
  if (service.isUpdatePaused !== true && !isShownAsPaused) return null;
  if (service.isUpdatePaused === true && isShownAsPaused) return emptyPlan;
  const active = status ?? updateInProgress(context, message);
  const changes = isInProgress(active)
    ? { updateStatus: withMessage(active, isShownAsPaused ? progressMessage : message) }
    : { isUpdatePaused: false };
  return { ...emptyPlan, service: updateRow("services", service, changes) };
}

function setUpdateState(
  service: Service,
  status: UpdateStatus,
  state: UpdateState,
  message: UpdateMessage | string,
  now: InstantMs,
): Action {
  const done = state === "completed" || state === "rollback_completed";
  const completedAt = done ? now : null;
  return updateRow("services", service, {
    updateStatus: { ...withMessage(status, message), state, completedAt },
  });
}
