/** Restart policy: whether an ended task is replaced, when its replacement may run, and the replacing (swarmkit manager/orchestrator/restart). */

import { after, type InstantMs, nsPerMs } from "../../lib/clock.ts";
import { defaultRestart } from "../../model/defaults.ts";
import { restartDelayMs } from "../../model/restart-delay.ts";
import { compareCreation } from "../../model/stored.ts";
import type { PastFailure, Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { failureMemoryMs, isFailure } from "../../scheduler/node-view.ts";
import { checkRow, updateRow } from "../../store/actions.ts";
import type { Action } from "../../store/types.ts";
import type { ReconcileContext } from "./context.ts";
import { dataLocation } from "./data-location.ts";
import { dependencyWaitReason } from "./dependencies.ts";
import { homeNodeId } from "./homes.ts";
import { pastFailuresMax } from "./limits.ts";
import { createTask, desire, type NewTask } from "./rows.ts";
import { isOver, lossOf, type Slot, startTime, stoppingOf } from "./slots.ts";
import { isLostToShutdown, isOnDownNode, stopOrSuspend } from "./suspension.ts";

/**
 * Whether the policy of `task` lets it be replaced. Attempts are counted from the rows of its slot: those of its spec
 * version, and of its job's run, but the first; the reaper keeps as many as this needs.
 */
function shouldRestart(task: Task, slot: Slot, isLost = task.stopReason != null): boolean {
  if (task.madeRoomFor !== undefined) return true;
  const policy = { ...defaultRestart, ...withoutNulls(task.spec.restart) };
  if (policy.condition === "none") return false;
  if (policy.condition === "on-failure" && task.status.state === "complete") return false;
  if (policy.maxAttempts === 0 || isLost) return true;
  const restarts = slot.tasks
    .filter((row) => row.specVersion === task.specVersion && row.jobIteration === task.jobIteration)
    .filter(countsAsAttempt)
    .slice(1);
  if (policy.windowNs === 0) return restarts.length < policy.maxAttempts;
  const failedAt = endedAt(task);
  const from = failedAt - policy.windowNs / nsPerMs;
  const counted = restarts.filter(
    ({ meta }) => meta.createdAt > from && meta.createdAt <= failedAt,
  );
  return counted.length < policy.maxAttempts;
}

/** Returns false for a task that did not fail: it was moved, made room, or its node fell silent or was shut down. */
export function countsAsAttempt({ replaces, madeRoomFor, stopReason }: Task): boolean {
  return replaces === undefined && madeRoomFor === undefined && stopReason == null;
}

/** Whether a slot without live task stays so: its youngest task ended and is not to be restarted. */
export function isFinished(slot: Slot): boolean {
  return slot.live.length === 0 && slot.newest !== null && !shouldRestart(slot.newest, slot);
}

/**
 * One step of a slot that is to be kept: replaces what ended or lost its node, lets waiting tasks run, stops what is too
 * many. `mayReplace` is false where nothing new may start (the paused node of a global service).
 */
export function stepSlot(context: ReconcileContext, slot: Slot, mayReplace: boolean): void {
  if (replaceBroken(context, slot, mayReplace)) return;
  if (stopSurplus(context, slot)) return;
  startWaiting(context, slot);
}

/** The new task of a slot where nothing is left to run: at once, or behind what still stops there. */
export function successor(
  context: ReconcileContext,
  slot: Slot | undefined,
  place: Pick<NewTask, "slot" | "nodeId" | "replaces">,
  alsoStopping: readonly Task[],
  startNotBefore: InstantMs | null,
): Action {
  const { view, now } = context;
  const stopping = [
    ...(slot === undefined ? [] : stoppingOf(slot, view)),
    ...alsoStopping.filter((task) => !isOver(task, view)),
  ];
  const waitsFor = stopping.at(-1)?.id ?? null;
  const waits =
    waitsFor !== null ||
    (startNotBefore !== null && startNotBefore > now) ||
    dependencyWaitReason(context.service, view) !== null;
  const home = place.replaces === undefined ? homeNodeId(context.service, place.slot, view) : null;
  const task = {
    ...place,
    nodeId: place.nodeId ?? home,
    desired: waits ? "ready" : "running",
    startNotBefore,
    waitsFor,
    pastFailures: pastFailuresOf(slot?.newest ?? null, context),
    data: dataLocation(context.service, place.slot, view),
  } as const;
  return createTask(context.service, task, now, context.random);
}

/** Recent failures that the successor of `task` inherits, so that placement avoids the nodes where they happened. */
function pastFailuresOf(
  task: Task | null,
  { service, now }: ReconcileContext,
): readonly PastFailure[] {
  if (task === null || task.specVersion !== service.specVersion) return [];
  const { nodeId, pastFailures = [] } = task;
  const own = nodeId !== null && isFailure(task) ? [{ nodeId, at: endedAt(task) }] : [];
  return [...pastFailures, ...own]
    .filter(({ at }) => after(at, failureMemoryMs) > now)
    .slice(-pastFailuresMax);
}

/** When a task ended, by a manager's clock where one stored it. */
export function endedAt(task: Task): InstantMs {
  return task.status.appliedAt ?? task.status.at;
}

function replaceBroken(context: ReconcileContext, slot: Slot, mayReplace: boolean): boolean {
  const { view, now, out } = context;
  const broken = slot.live.filter(
    (task) => isTerminal(task.status.state) || lossOf(task, view) !== null,
  );
  if (broken.length === 0) return false;
  const sound = slot.live.filter((task) => !broken.includes(task));
  const actions: Action[] = [];
  let replacement: Action | null = null;
  for (const task of broken) {
    const ended = isTerminal(task.status.state);
    const mayEndAt = ended && task.desired === "ready" ? startTime(task, slot, view, now) : now;
    if (mayEndAt > now) {
      // It failed while still in its own delay: that one is served first, or a task that always fails would spin.
      out.lookAt(mayEndAt);
      continue;
    }
    actions.push(stopOrSuspend(task, view, now));
    if (!mayReplace || replacement !== null || !isNeeded(context, task, sound)) continue;
    const isLost = isOnDownNode(task, view) || isLostToShutdown(task, view);
    if (!shouldRestart(task, slot, isLost)) continue;
    const startNotBefore = ended && !isLost ? restartTime(task, context) : now;
    const place = { slot: task.slot, nodeId: task.slot > 0 ? null : task.nodeId };
    replacement = successor(context, slot, place, broken, startNotBefore);
  }
  if (replacement !== null) actions.push(checkRow("services", context.service), replacement);
  out.add(actions);
  return actions.length > 0;
}

/** A broken task wants a replacement unless another task of the slot stands in for it. */
function isNeeded(context: ReconcileContext, task: Task, sound: readonly Task[]): boolean {
  if (sound.length === 0) return true;
  return !context.isDirty(task) && sound.every((other) => context.isDirty(other));
}

/** End of the restart delay; it counts from the failure, so that a change of leader does not lengthen it. */
export function restartTime(task: Task, { service, now }: ReconcileContext): InstantMs {
  const { startNotBefore, runningAt, spec } = task;
  const failedAt = Math.min(now, Math.max(endedAt(task), startNotBefore ?? 0)) as InstantMs;
  const delayMs = (spec.restart?.delayNs ?? defaultRestart.delayNs) / nsPerMs;
  // The delay of a row is from its making to its start; one of another spec counts for nothing.
  const isSame = task.specVersion === service.specVersion && startNotBefore !== null;
  const lastMs = isSame ? Math.max(0, startNotBefore - task.meta.createdAt) : 0;
  const ranMs = runningAt == null ? 0 : endedAt(task) - runningAt;
  return after(failedAt, restartDelayMs(service.spec.labels, delayMs, lastMs, ranMs));
}

/** More than one live task: keeps the one that the service wants most. Two stay only while a start-first update waits for the new one. */
function stopSurplus(context: ReconcileContext, slot: Slot): boolean {
  if (slot.live.length < 2) return false;
  const clean = slot.live.filter((task) => !context.isDirty(task)).sort(byProgress);
  const dirty = slot.live.filter((task) => context.isDirty(task)).sort(byProgress);
  const cleanRuns = clean[0]?.status.state === "running";
  const surplus = [...clean.slice(1), ...(cleanRuns ? dirty : dirty.slice(1))];
  context.out.add(surplus.map((task) => desire(task, "shutdown", context.now)));
  return surplus.length > 0;
}

/** Running first, then what is meant to run, then the oldest. */
function byProgress(a: Task, b: Task): number {
  const order = (task: Task): number =>
    task.status.state === "running" ? 0 : task.desired === "running" ? 1 : 2;
  return order(a) - order(b) || compareCreation(a, b) || (a.id < b.id ? -1 : 1);
}

export function startWaiting({ service, view, now, out }: ReconcileContext, slot: Slot): void {
  for (const task of slot.live) {
    if (task.desired !== "ready") continue;
    const at = startTime(task, slot, view, now);
    const wait = dependencyWaitReason(service, view);
    if (at > now) out.lookAt(at);
    else if (wait === null) out.add([desire(task, "running", now)]);
    // Its node has said all that it will until the task may start: the reason stands in the row until then.
    else if (task.status.state === "ready" && task.status.error !== wait) {
      out.add([updateRow("tasks", task, { status: { ...task.status, error: wait } })]);
    }
  }
}

function withoutNulls(policy: Task["spec"]["restart"]): Partial<typeof defaultRestart> {
  if (policy === null) return {};
  return {
    condition: policy.condition,
    ...(policy.delayNs === null ? {} : { delayNs: policy.delayNs }),
    ...(policy.maxAttempts === null ? {} : { maxAttempts: policy.maxAttempts }),
    ...(policy.windowNs === null ? {} : { windowNs: policy.windowNs }),
  };
}
