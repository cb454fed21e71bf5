/**
 * Runs the canaries of an update. They have slots of their own, which do not count as replicas. The
 * phase is stored in the service's row, so that a new leader continues it.
 */

import { after, type InstantMs, laterInstant } from "../../lib/clock.ts";
import { type CanaryPolicy, readCanaryPolicy } from "../../model/canary.ts";
import { withTaskLabelsOf } from "../../model/label-effects.ts";
import {
  type CanaryState,
  readUpdateTraffic,
  type Service,
  type UpdateStatus,
} from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { isBefore } from "../../model/task-state.ts";
import { canariesAborted, type UpdateMessage, withMessage } from "../../model/update-reason.ts";
import { checkRow, updateRow } from "../../store/actions.ts";
import type { Action } from "../../store/types.ts";
import { isSameTaskSpec } from "../common/dirty.ts";
import { setDesiredState } from "../common/rows.ts";
import { isInFuture, isLive, type Slot, stoppingTasks } from "../common/slots.ts";
import { describeHttpErrors } from "../common/update-errors.ts";
import { hasOutdatedTasks } from "../control/rollback-target.ts";
import { leavingMsMax } from "../dispatcher/limits.ts";
import { tryRestoration } from "./automatic-rollback.ts";
import { decideHold, enterPhase, keepOldTasksMs } from "./canary-hold.ts";
import type { ReconcileContext } from "./context.ts";
import { withEarlierVersion } from "./earlier-version.ts";
import { stepMove } from "./move.ts";
import { createSuccessor, isFinished, isOwnFailure, stepSlot } from "./restart.ts";
import { freeSlotNumbers } from "./scale.ts";
import { hasSlept } from "./sleep.ts";
import { stepSuspended } from "./suspension.ts";
import {
  describeCompletion,
  replaceSlotTasks,
  updateInProgress,
  waitsForResponses,
} from "./update.ts";

export interface CanarySlots {
  readonly canaries: readonly Slot[];
  readonly others: readonly Slot[];
}

/** How the service's other slots are reconciled in this pass. */
export type OtherSlots =
  /** The pass has written the service's row, or the slots must be left alone. */
  | { readonly kind: "skip" }
  /** `takenNumbers` are the numbers of the canaries' slots. */
  | { readonly kind: "update"; readonly takenNumbers: readonly number[] }
  /** They keep their spec. */
  | {
      readonly kind: "keep";
      readonly context: ReconcileContext;
      /** Returns the context of an existing slot, if the slots can have different specs. */
      readonly contextOf?: (slot: Slot) => ReconcileContext;
      readonly takenNumbers: readonly number[];
    };

const skip: OtherSlots = { kind: "skip" };
const update: OtherSlots = { kind: "update", takenNumbers: [] };

export function stepCanaries(context: ReconcileContext, slots: CanarySlots): OtherSlots {
  const { service, now } = context;
  const state = service.canary ?? null;
  const policy = readCanaryPolicy(service.spec);
  if (state === null) {
    removeSlots(context, slots.canaries);
    const isDue = policy !== null && service.updateStatus === null && !hasTasks(slots.canaries);
    return isDue ? begin(context, slots.others) : hasTasks(slots.canaries) ? skip : update;
  }
  if (state.phase === "aborting") return finishAbort(context, state, slots.canaries);
  if (state.phase === "adopting") return adopt(context, slots.canaries);
  if (state.phase === "promoted") return followPromotion(context, state, slots);
  const oldTasks = slots.others.flatMap(({ live }) => live);
  const isRolledBack = service.updateStatus?.state.startsWith("rollback") === true;
  const isSwitched = state.phase === "switched";
  // After a switch, the canaries stay if they are the only tasks, or if the rollback restores their spec.
  const isServing = () =>
    oldTasks.length === 0 || !slots.canaries.some(({ live }) => live.some(context.isDirty));
  const isReverted =
    (oldTasks.length > 0 && !oldTasks.some(context.isDirty)) ||
    (isRolledBack && !(isSwitched && isServing()));
  if (isReverted) return write(context, { canary: enterPhase(state, "aborting", now) });
  if (isSwitched) return followSwitch(context, state, slots);
  // Without the label, the update continues as an ordinary one.
  if (policy === null) return write(context, { canary: enterPhase(state, "promoted", now) });
  return hold(context, state, policy, slots);
}

/**
 * Returns the tasks of a slot whose version works: they run, have slept, or start in the place of
 * one that ran and did not fail, as after a sleep or the loss of a node.
 */
function listWorkingTasks(slot: Slot): readonly Task[] {
  if (hasSlept(slot)) return slot.newest === null ? [] : [slot.newest];
  const last = slot.tasks.findLast((task) => !isLive(task));
  const worked = last?.runningAt != null && !isOwnFailure(last) ? last : null;
  return slot.live.filter(({ spec, status: { state } }) =>
    isBefore(state, "running")
      ? worked !== null && isSameTaskSpec(worked.spec, spec)
      : state === "running",
  );
}

/** Starts the canaries if the update would replace a version that works. */
function begin(context: ReconcileContext, others: readonly Slot[]): OtherSlots {
  const { service, now, isDirty } = context;
  const previous = service.previousSpec ?? service.spec;
  const working = others.flatMap(listWorkingTasks).filter(isDirty);
  // An interrupted update or rollback has left tasks with different specs.
  const stable = working.find(({ spec }) => isSameTaskSpec(previous.task, spec)) ?? working[0];
  if (stable === undefined) return update;
  const labels = isSameTaskSpec(previous.task, stable.spec)
    ? previous.labels
    : withTaskLabelsOf(stable.serviceLabels, previous.labels);
  const canary: CanaryState = {
    phase: "starting",
    phaseStartedAt: now,
    stableSpec: { ...previous, labels, task: stable.spec },
    stableSpecVersion: stable.specVersion,
    check: null,
    abortReason: null,
  };
  return write(context, { canary, updateStatus: updateInProgress(context, "starting canaries") });
}

function hold(
  context: ReconcileContext,
  state: CanaryState,
  policy: CanaryPolicy,
  slots: CanarySlots,
): OtherSlots {
  const { service } = context;
  const canaries = slots.canaries.filter((slot) => slot.live.length > 0 || isFinished(slot));
  const { state: canary, startsCheck, ...next } = decideHold(context, state, policy, canaries);
  const status = service.updateStatus;
  if (canary !== state || status?.message !== next.message) {
    // The time of the hold does not count toward the deadlines of the rolling update.
    const isFresh = status === null || canary.phase === "promoted";
    const updateStatus = isFresh ? updateInProgress(context, next) : withMessage(status, next);
    return write(context, { canary, updateStatus }, startsCheck);
  }
  removeSlots(context, canaries.slice(policy.count));
  const canaryContext = { ...context, isCanary: true } as const;
  for (const slot of canaries.slice(0, policy.count)) {
    const tasks = slot.live.length > 0 ? slot.live : slot.tasks.slice(-1);
    if (stepSuspended(canaryContext, slot)) continue;
    if (tasks.every(context.isDirty)) replaceSlotTasks(canaryContext, slot);
    else stepCanary(canaryContext, slot, true);
  }
  const taken = new Set([...slots.others, ...slots.canaries].map(({ number }) => number));
  const added = freeSlotNumbers(taken, Math.max(0, policy.count - canaries.length));
  for (const slot of added) {
    const task = createSuccessor(canaryContext, undefined, { slot, nodeId: null }, [], null);
    context.builder.add([checkRow("services", service), task]);
  }
  return keepOthers(context, state, [...slots.canaries.map(({ number }) => number), ...added]);
}

/** The canaries are removed once the rolling update has ended, or a newer spec has replaced theirs. */
function followPromotion(
  context: ReconcileContext,
  { phaseStartedAt }: CanaryState,
  { canaries, others }: CanarySlots,
): OtherSlots {
  const { service, isDirty } = context;
  const status = service.updateStatus;
  const hasOldTasks = others.some(({ live }) => live.some(isDirty));
  const isOutdated = canaries.some(({ live }) => live.some(isDirty));
  if (isOutdated || (status === null ? !hasOldTasks : status.state !== "updating")) {
    return write(context, { canary: null });
  }
  // A change such as scaling has reset the status, and must not start the canaries again.
  if (status === null || status.startedAt < phaseStartedAt) {
    if (isInFuture(phaseStartedAt, context.now)) return write(context, { canary: null });
    return write(context, { updateStatus: updateInProgress(context, "canaries promoted") });
  }
  for (const slot of canaries) stepCanary({ ...context, isCanary: true }, slot, false);
  return { kind: "update", takenNumbers: canaries.map(({ number }) => number) };
}

function followSwitch(
  context: ReconcileContext,
  state: CanaryState,
  { canaries, others }: CanarySlots,
): OtherSlots {
  const { service, now, builder } = context;
  const hasOldTasks = others.some(({ live }) => live.length > 0);
  const failure = decideSwitchFailure(context, state, hasOldTasks);
  if (failure !== null) return write(context, failure);
  const removeAt = after(state.phaseStartedAt, keepOldTasksMs);
  const canaryContext = { ...context, isCanary: true, isDirty: () => false } as const;
  for (const slot of canaries) {
    if (!stepSuspended(canaryContext, slot)) stepCanary(canaryContext, slot, true);
  }
  if (removeAt > now && !isInFuture(state.phaseStartedAt, now)) {
    builder.requeueAt(removeAt);
    return skip;
  }
  const isPaused = service.updateStatus?.state === "paused";
  if (hasOldTasks && (isPaused || waitsForResponses(context))) return skip;
  if (!hasTasks(others)) return write(context, { canary: enterPhase(state, "adopting", now) });
  removeSlots(context, others);
  return skip;
}

/** Applies the failure action if the new tasks answer with errors. Only old tasks allow a switch back. */
function decideSwitchFailure(
  { service, now }: ReconcileContext,
  state: CanaryState,
  hasOldTasks: boolean,
): Partial<Service> | null {
  const { updateStatus: status, spec } = service;
  const failure = readUpdateTraffic(service)?.failure ?? null;
  const action = spec.update?.failureAction;
  if (status === null || failure === null || action === "continue") return null;
  if (action === "rollback" && hasOldTasks) {
    const reason = `after their promotion, ${failure}`;
    return {
      canary: enterPhase(state, "aborting", now, reason),
      updateStatus: withMessage(status, `aborting the canaries: ${reason}`),
    };
  }
  const paused = withMessage(status, `update paused ${describeHttpErrors(failure)}`);
  return { updateStatus: { ...paused, state: "paused" } };
}

function adopt(context: ReconcileContext, canaries: readonly Slot[]): OtherSlots {
  const { service, now, builder } = context;
  const tasks = canaries
    .flatMap((slot) => slot.tasks)
    .filter(({ desired }) => desired !== "remove");
  for (const task of tasks) builder.add([updateRow("tasks", task, { isCanary: false })]);
  builder.requeueAt(now);
  if (tasks.length > 0) return skip;
  // Without a status, a newer spec is waiting for its own update.
  const updateStatus = endUpdate(
    service.updateStatus,
    "completed",
    describeCompletion(service),
    now,
  );
  return write(context, { canary: null, updateStatus });
}

/**
 * The spec is restored only after the canaries have left the load balancers. Other tasks are
 * replaced only if an interrupted update has left them with a different spec.
 */
function finishAbort(
  context: ReconcileContext,
  { stableSpec, abortReason, abortError, failedTaskId, isAbortedByUser }: CanaryState,
  canaries: readonly Slot[],
): OtherSlots {
  const { service, now } = context;
  if (hasTasks(canaries)) {
    removeSlots(context, canaries);
    return skip;
  }
  const routedUntil = findRoutedUntil(context, canaries);
  if (routedUntil > now) {
    context.builder.requeueAt(routedUntil);
    return skip;
  }
  const status = service.updateStatus;
  // A user has changed the spec since, so it is kept.
  if (abortReason === null || status?.state !== "updating") return write(context, { canary: null });
  const { message } = canariesAborted(abortReason);
  const spec = { ...stableSpec, mode: service.spec.mode };
  const restoration = tryRestoration(context, spec);
  if (typeof restoration === "string") {
    const updateStatus = {
      ...withMessage(status, canariesAborted(`${abortReason}; ${restoration}`)),
      state: "paused",
    } as const;
    return write(context, { canary: null, updateStatus });
  }
  const { changes: restored, keepsNewPorts } = restoration;
  const aborted = canariesAborted(abortReason, keepsNewPorts);
  const failure = abortError === undefined ? message : `${message}: ${abortError}`;
  const cause = isAbortedByUser ? null : { failure, ...(failedTaskId && { failedTaskId }) };
  const rollback: UpdateStatus = {
    ...cause,
    ...updateInProgress(context, aborted),
    state: "rollback_started",
    restoresRevision: true,
  };
  return write(context, {
    ...restored,
    canary: null,
    isUpdatePaused: false,
    previousSpec: null,
    previousSpecVersion: null,
    updateStatus: hasOutdatedTasks(context.view, { ...service, ...restored })
      ? rollback
      : endUpdate({ ...status, ...cause }, "rollback_completed", aborted, now),
  });
}

/**
 * Returns the time until which a node may still send clients to these removed tasks. A task stops
 * only after all nodes have stopped doing so, or after a limit.
 */
function findRoutedUntil({ view, now }: ReconcileContext, slots: readonly Slot[]): InstantMs {
  return slots
    .flatMap((slot) => stoppingTasks(slot, view))
    .filter(({ meta }) => !isInFuture(meta.updatedAt, now))
    .reduce((until, { meta }) => laterInstant(until, after(meta.updatedAt, leavingMsMax)), now);
}

export function stepCanary(context: ReconcileContext, slot: Slot, mayReplace: boolean): void {
  if (!stepMove(context, slot)) stepSlot(context, slot, mayReplace);
}

function keepOthers(
  context: ReconcileContext,
  { stableSpec, stableSpecVersion }: CanaryState,
  takenNumbers: readonly number[],
): OtherSlots {
  const { labels: serviceLabels, task: spec } = stableSpec;
  const stable = withEarlierVersion(context, {
    serviceLabels,
    spec,
    specVersion: stableSpecVersion,
  });
  return { kind: "keep", context: stable, takenNumbers };
}

function endUpdate(
  status: UpdateStatus | null,
  state: UpdateStatus["state"],
  message: UpdateMessage | string,
  completedAt: InstantMs,
): UpdateStatus | null {
  return status?.state === "updating"
    ? { ...withMessage(status, message), state, completedAt }
    : status;
}

function write(
  { service, builder }: ReconcileContext,
  changes: Partial<Service>,
  other?: Action,
): OtherSlots {
  builder.add([updateRow("services", service, changes), ...(other === undefined ? [] : [other])]);
  return skip;
}

function isKept({ desired }: Task): boolean {
  return desired !== "remove";
}

function hasTasks(slots: readonly Slot[]): boolean {
  return slots.some(({ tasks }) => tasks.some(isKept));
}

function removeSlots({ builder, now }: ReconcileContext, slots: readonly Slot[]): void {
  for (const { tasks } of slots) {
    builder.add(tasks.filter(isKept).map((task) => setDesiredState(task, "remove", now)));
  }
}
