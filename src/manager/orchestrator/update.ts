/** Rolling update and rollback, planned from the rows alone: which slots to move on, and what becomes of the update (swarmkit manager/orchestrator/update). */

import { after, type InstantMs, laterInstant, nsPerMs } from "../../lib/clock.ts";
import { filterInSteps, mapInSteps, type Steps, sortInSteps } from "../../lib/steps.ts";
import { defaultUpdate } from "../../model/defaults.ts";
import {
  type Service,
  specVersionOfThisWrite,
  type UpdateConfig,
  type UpdateState,
  type UpdateStatus,
} from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { checkRow, updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import type { ReconcileContext } from "./context.ts";
import { progressDeadlineMs } from "./limits.ts";
import { endedAt, successor } from "./restart.ts";
import { desire } from "./rows.ts";
import { isAhead, isLive, lossOf, type Slot, stopGraceMs } from "./slots.ts";
import { canStartFirst } from "./start-first.ts";
import { isCreatedByUpdate } from "./update-tasks.ts";

export interface UpdatePlan {
  /** Slots whose tasks are to be replaced now. */
  readonly start: ReadonlySet<Slot>;
  /** The write of the service's row, last of all groups; null: none. */
  readonly service: Action | null;
  /** The spec itself changes with it: whatever else was planned is out of date. */
  readonly rollsBack: boolean;
}
const nothing: UpdatePlan = { start: new Set(), service: null, rollsBack: false };

/** How one slot stands in the update that is under way. */
interface Progress {
  readonly slot: Slot;
  /** Its tasks were replaced by this update. */
  readonly tried: boolean;
  /** When its new task ran, failed or was given up; null while that is open. */
  readonly settledAt: InstantMs | null;
  /** The task that counts as this slot's failure. */
  readonly failed: Task | null;
  /** When it will be given up. */
  readonly deadline: InstantMs | null;
  /** Its new task fits on no node as things are. */
  readonly isStuck: boolean;
  /** The task that this update replaced here ran. */
  readonly ranBefore: boolean;
}

/**
 * Plans the next step of the update of a service whose kept slots are `slots`. The state of an update is in the rows:
 * the tasks it made carry the service's spec version and were created after it began.
 */
export function* planUpdate(context: ReconcileContext, slots: readonly Slot[]): Steps<UpdatePlan> {
  const { service, now, out } = context;
  const status = service.updateStatus;
  if (status?.state === "paused" || status?.state === "rollback_paused") return nothing;
  if (isUnderWay(status) && status.startedAt > now) {
    // The clock was set back. Tasks that are made now would not count as this update's, and all slots would go at once.
    const updateStatus = { ...status, startedAt: now };
    return { ...nothing, service: updateRow("services", service, { updateStatus }) };
  }
  if (!isUnderWay(status)) {
    const dirty = yield* filterInSteps(slots, (slot) => isSlotDirty(context, slot));
    if (dirty.length === 0) return nothing;
  }
  const config = configOf(service);
  const delayMs = config.delayNs / nsPerMs;
  const progress = yield* mapInSteps(slots, (slot) => progressOf(context, slot, config));
  // Slots where nothing runs come first: nobody misses them, and the old task of one must not take a place that the update frees.
  const waiting = yield* sortInSteps(
    yield* filterInSteps(progress, ({ slot, tried }) => !tried && isSlotDirty(context, slot)),
    (a, b) => Number(hasRunning(a.slot)) - Number(hasRunning(b.slot)),
  );
  if (!isUnderWay(status)) {
    if (waiting.length === 0) return nothing;
    const start = firstOf(waiting, config.parallelism, 0);
    return { start, service: begin(context), rollsBack: false };
  }

  const tried = progress.filter((one) => one.tried);
  const verdict = verdictOf(context, config, tried, waiting.length + tried.length);
  if (verdict !== null) return verdict;

  let busy = -spared(tried);
  let quietAt = now;
  for (const { settledAt, deadline } of tried) {
    if (settledAt !== null && isAhead(settledAt, now)) continue;
    const freeAt = settledAt === null ? null : after(settledAt, delayMs);
    if (freeAt === null || freeAt > now) busy += 1;
    const next = freeAt ?? deadline;
    if (next !== null && next > now) out.lookAt(next);
    if (freeAt !== null) quietAt = laterInstant(quietAt, after(freeAt, monitorMs(config)));
  }
  if (waiting.length > 0) {
    return { ...nothing, start: firstOf(waiting, config.parallelism, busy) };
  }
  if (busy > 0) return nothing;
  if (quietAt > now) {
    out.lookAt(quietAt);
    return nothing;
  }
  const rolled = status.state === "rollback_started";
  const state = rolled ? "rollback_completed" : "completed";
  const message = rolled ? "rollback completed" : "update completed";
  return { ...nothing, service: conclude(service, status, state, message, now) };
}

/**
 * Slots that wait for a node and hold nothing up: nothing ran there before, or a slot where nothing ran took the place. Where fewer
 * tasks fit than are wanted, the update would else wait for one that never runs.
 */
function spared(tried: readonly Progress[]): number {
  const stuck = tried.filter(({ isStuck }) => isStuck);
  const gained = tried.filter(({ settledAt, ranBefore }) => settledAt !== null && !ranBefore);
  const lost = stuck.filter(({ ranBefore }) => ranBefore);
  return stuck.length - lost.length + Math.min(lost.length, gained.length);
}

/** Replaces the tasks of a slot: the old stop before the new one runs, or after, as the order says. */
export function startSlot(context: ReconcileContext, slot: Slot): void {
  const { service, view, now } = context;
  const serving = slot.live.filter((task) => serves(task, view));
  const startsFirst =
    configOf(service).order === "start-first" && canStartFirst(service, slot, view, now);
  const kept = startsFirst ? servingBest(serving) : null;
  const stopped = slot.live.filter((task) => task !== kept);
  const any = slot.live[0] ?? slot.newest;
  const nodeId = slot.number > 0 ? null : (any?.nodeId ?? null);
  context.out.add([
    checkRow("services", service),
    ...stopped.map((task) => desire(task, "shutdown", context.now)),
    successor(context, slot, { slot: slot.number, nodeId }, stopped, now),
  ]);
}

/** Of several tasks that could go on serving, the one that does: the oldest that runs. */
function servingBest(serving: readonly Task[]): Task | null {
  return serving.find((task) => task.status.state === "running") ?? serving[0] ?? null;
}

function configOf({ spec, updateStatus }: Service): UpdateConfig {
  const rollback = updateStatus?.state === "rollback_started";
  return (rollback ? spec.rollback : spec.update) ?? defaultUpdate;
}

/** How long a new task is watched. */
function monitorMs(config: UpdateConfig): number {
  return config.monitorNs / nsPerMs;
}

function isUnderWay(status: UpdateStatus | null): status is UpdateStatus {
  return status?.state === "updating" || status?.state === "rollback_started";
}

/** Whether the slot needs a new task. One that is what is wanted and serves is kept, whatever stands beside it (a rollback of start-first). */
function isSlotDirty(context: ReconcileContext, slot: Slot): boolean {
  if (slot.live.length === 0) return slot.newest !== null && context.isDirty(slot.newest);
  const isKept = (task: Task): boolean => !context.isDirty(task) && serves(task, context.view);
  return slot.live.some((task) => context.isDirty(task)) && !slot.live.some(isKept);
}

/** A task that ended or whose node is lost does not serve: there is nothing to keep while the new one starts. */
function serves(task: Task, view: View): boolean {
  return !isTerminal(task.status.state) && lossOf(task, view) === null;
}

function hasRunning({ live }: Slot): boolean {
  return live.some(({ status }) => status.state === "running");
}

function firstOf(
  waiting: readonly Progress[],
  parallelism: number,
  busy: number,
): ReadonlySet<Slot> {
  const room = parallelism === 0 ? waiting.length : Math.max(0, parallelism - busy);
  return new Set(waiting.slice(0, room).map(({ slot }) => slot));
}

/** Returns the tasks that the current update created in the slot, oldest first. */
function attemptsOf(slot: Slot, service: Service): readonly Task[] {
  return slot.tasks.filter((task) => isCreatedByUpdate(task, service));
}

function progressOf(
  { service, now }: ReconcileContext,
  slot: Slot,
  config: UpdateConfig,
): Progress {
  const attempts = attemptsOf(slot, service);
  const first = attempts[0];
  const previous = slot.tasks.findLast((task) => !attempts.includes(task));
  const open = {
    slot,
    tried: true,
    settledAt: null,
    failed: null,
    deadline: null,
    isStuck: false,
    ranBefore: previous !== undefined && runningAt(previous) !== null,
  };
  if (first === undefined) return { ...open, tried: false };
  const judged = attempts.find((task) => runningAt(task) !== null || endedByItself(task));
  if (judged !== undefined) {
    const ranAt = runningAt(judged);
    const early = ranAt === null || endedAt(judged) <= after(ranAt, monitorMs(config));
    const failed = endedByItself(judged) && early ? judged : null;
    return { ...open, settledAt: ranAt ?? endedAt(judged), failed };
  }
  // All that the update made here was stopped by a manager (a drained node, say): the slot is as if it had not been tried.
  if (!attempts.some(isLive)) return { ...open, tried: false };
  const last = attempts.at(-1) ?? first;
  // It waits for its predecessor, which has a limit of its own.
  if (last.desired === "ready") return open;
  const deadline = after(startOf(first, slot), progressDeadlineMs);
  if (deadline <= now) return { ...open, settledAt: deadline, failed: first, deadline };
  const isStuck = last.status.state === "pending" && last.status.error !== null;
  return { ...open, deadline, isStuck };
}

/** When the slot was free for `task`: when it was made, or when the task it waited for ended. */
function startOf(task: Task, slot: Slot): InstantMs {
  const old = slot.tasks.find((other) => other.id === task.waitsFor);
  if (old === undefined) return task.meta.createdAt;
  const ended = isTerminal(old.status.state)
    ? endedAt(old)
    : after(old.meta.updatedAt, stopGraceMs(old));
  return laterInstant(task.meta.createdAt, ended);
}

/** Not because a manager told it to, nor because its node was lost. */
function endedByItself({ status }: Task): boolean {
  return status.state === "failed" || status.state === "rejected" || status.state === "complete";
}

function runningAt(task: Task): InstantMs | null {
  if (task.runningAt !== undefined && task.runningAt !== null) return task.runningAt;
  return task.status.state === "running" ? endedAt(task) : null;
}

/** The consequence of too many failures; null while there are few enough. */
function verdictOf(
  context: ReconcileContext,
  config: UpdateConfig,
  tried: readonly Progress[],
  total: number,
): UpdatePlan | null {
  const { service, now } = context;
  const status = service.updateStatus;
  const failures = tried.filter((one) => one.failed !== null);
  const last = failures.reduce<Progress | null>(
    (found, one) => (found === null || (one.settledAt ?? 0) > (found.settledAt ?? 0) ? one : found),
    null,
  );
  if (status === null || last === null || last.failed === null) return null;
  if (config.failureAction === "continue") return null;
  if (failures.length / total <= config.maxFailureRatio) return null;
  const why = `due to failure or early termination of task ${last.failed.id}`;
  // A rollback is never rolled back: it would go round in circles.
  if (status.state === "rollback_started") {
    const message = `rollback paused ${why}`;
    return { ...nothing, service: conclude(service, status, "rollback_paused", message, now) };
  }
  if (config.failureAction === "pause") {
    const message = `update paused ${why}`;
    return { ...nothing, service: conclude(service, status, "paused", message, now) };
  }
  const objection = rollbackObjection(context);
  if (objection !== null || service.previousSpec === null) {
    const message = `update paused ${why}: ${objection}`;
    return { ...nothing, service: conclude(service, status, "paused", message, now) };
  }
  const action = updateRow("services", service, {
    spec: service.previousSpec,
    // With the old version, only clocks would tell this rollback's tasks from earlier ones.
    specVersion: specVersionOfThisWrite,
    previousSpec: null,
    previousSpecVersion: null,
    updateStatus: {
      state: "rollback_started",
      startedAt: now,
      startedVersion: context.view.index,
      completedAt: null,
      message: `update rolled back ${why}`,
    },
  });
  return { start: new Set(), service: action, rollsBack: true };
}

/** Why the service cannot go back; null when it can. No task of a spec whose secrets or configs are gone would ever run. */
function rollbackObjection({ service: { previousSpec }, view }: ReconcileContext): string | null {
  if (previousSpec === null) return "there is no previous spec to roll back to";
  const { secrets, configs } = previousSpec.task.container;
  const secret = secrets.find(({ id }) => view.table("secrets").get(id) === undefined);
  const config = configs.find(({ id }) => view.table("configs").get(id) === undefined);
  if (secret === undefined && config === undefined) return null;
  const what = secret === undefined ? `config ${config?.name}` : `secret ${secret.name}`;
  return `the previous spec uses ${what}, which was removed`;
}

function begin({ service, view, now }: ReconcileContext): Action {
  const status: UpdateStatus = {
    state: "updating",
    startedAt: now,
    startedVersion: view.index,
    completedAt: null,
    message: "update in progress",
  };
  return updateRow("services", service, { updateStatus: status });
}

function conclude(
  service: Service,
  status: UpdateStatus,
  state: UpdateState,
  message: string,
  now: InstantMs,
): Action {
  const done = state === "completed" || state === "rollback_completed";
  const completedAt = done ? now : null;
  return updateRow("services", service, {
    updateStatus: { ...status, state, message, completedAt },
  });
}
