/**
 * The controllers for jobs. In each run, every slot of a replicated job and every node of a global
 * job completes once (swarmkit manager/orchestrator/jobs).
 */

import { type InstantMs, laterInstant } from "../../lib/clock.ts";
import { eachInSteps, filterInSteps, runToCompletion, type Steps } from "../../lib/steps.ts";
import { defaultRestart } from "../../model/defaults.ts";
import type { Service } from "../../model/service.ts";
import { slotKey, type Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { checkRow } from "../../store/actions.ts";
import type { View } from "../../store/types.ts";
import { type Controller, inSteps, noChange } from "../common/controller.ts";
import { saveDataLocations } from "../common/data-location.ts";
import { listAwaitedJobs } from "../common/dependencies.ts";
import { createsPerDecisionMax } from "../common/limits.ts";
import { isRunningMigration, isRunOpen } from "../common/migrations.ts";
import { DecisionBuilder, setDesiredState } from "../common/rows.ts";
import { groupBySlot, hasStopped, isLive, type Slot, stopDeadline } from "../common/slots.ts";
import {
  awaitEarlierRun,
  holdSlot,
  isLeftToFinish,
  superviseMigrations,
  withMigrations,
} from "./awaited-jobs.ts";
import type { ReconcileContext } from "./context.ts";
import { withEarlierVersion } from "./earlier-version.ts";
import { vacateNode } from "./global.ts";
import { isEligibleForGlobalTask } from "./global-nodes.ts";
import { createSuccessor, endedAt, isFinished, isOwnFailure, stepSlot } from "./restart.ts";
import { freeSlotNumbers } from "./scale.ts";
import { serviceIdsByMode, serviceKeysForChange } from "./service-keys.ts";
import { stepSuspended } from "./suspension.ts";

export const replicatedJobController: Controller = createJobController(
  "replicated-job",
  runInSlots,
);

export const globalJobController: Controller = createJobController(
  "global-job",
  function* (context, run) {
    if (yield* mayContinue(context, run)) runOnNodes(context, run);
  },
);

/** The controller's keys are service IDs. */
function createJobController(
  mode: "replicated-job" | "global-job",
  advance: (context: ReconcileContext, run: JobRun) => Steps,
): Controller {
  return {
    name: mode,
    *keysForChange(change, view) {
      yield* serviceKeysForChange(change, view, mode);
      // A job is written before the service that awaits it.
      if (change.table !== "services" || change.after === null) return;
      if (change.before?.specVersion === change.after.specVersion) return;
      for (const job of listAwaitedJobs(change.after, view)) {
        if (job.spec.mode.kind === mode) yield job.id;
      }
    },
    keysAtStart: (view) => serviceIdsByMode(view, mode),
    ...inSteps(function* (key, view, now, random) {
      const service = view.table("services").get(key);
      if (service?.spec.mode.kind !== mode) return noChange;
      const builder = new DecisionBuilder();
      // A run keeps its tasks when the spec changes, so they are never dirty.
      const current = { service, view, now, random, builder, isDirty: () => false };
      const context = (yield* superviseMigrations(current)) ? null : selectVersion(current);
      if (context !== null && !(yield* awaitEarlierRun(context))) {
        yield* advance(context, yield* loadRun(service, view));
      }
      return withMigrations(builder.decision(), service, view);
    }),
  };
}

function* runInSlots(context: ReconcileContext, run: JobRun): Steps {
  const { view, now, builder } = context;
  // The context of a scheduled job can have an earlier spec.
  const service = view.table("services").get(context.service.id);
  if (service?.spec.mode.kind !== "replicated-job") return;
  const outdated = yield* filterInSteps(run.slots.values(), ({ tasks }) =>
    tasks.some((task) => isOfEarlierRun(task, service)),
  );
  const locations = saveDataLocations(service, outdated, view);
  if (locations !== null) {
    builder.add([locations]);
    builder.requeueAt(now);
  } else if (yield* mayContinue(context, run)) {
    const { maxConcurrent, totalCompletions } = service.spec.mode;
    const isOpen = isRunOpen(service.job);
    yield* eachInSteps(run.slots.values(), (slot) => stepJobSlot(context, run, slot, isOpen));
    if (isOpen) yield* startSlots(context, run, maxConcurrent, totalCompletions);
  }
}

/**
 * The tasks of a job. Completed tasks are kept separately, because a large job has many and they
 * need little processing.
 */
interface JobRun {
  /** The completed task of each slot, once its desired state is shutdown. */
  readonly completed: ReadonlyMap<string, Task>;
  /** All other tasks, including those of earlier runs that are not yet history or left to finish. */
  readonly slots: ReadonlyMap<string, Slot>;
}

function* loadRun(service: Service, view: View): Steps<JobRun> {
  const { id, job } = service;
  const completed = new Map<string, Task>();
  const others: Task[] = [];
  yield* eachInSteps(view.table("tasks").by("service", id), (task) => {
    if (task.desired === "shutdown" && isHistory(task, service, view)) return;
    if (isLeftToFinish(task, service, view)) return;
    const isDone = task.status.state === "complete" && task.desired === "shutdown";
    if (isDone && task.jobIteration === job?.iteration) completed.set(slotKey(task), task);
    else others.push(task);
  });
  return { completed, slots: yield* groupBySlot(others) };
}

/**
 * Returns whether the task belongs to an earlier run and is kept, with its logs, until the history
 * limit removes it.
 */
function isHistory(task: Task, { job }: Service, view: View): boolean {
  if (task.jobIteration === job?.iteration || !isTerminal(task.status.state)) return false;
  return task.nodeId !== null && view.table("nodes").get(task.nodeId) !== undefined;
}

/** Returns the time at which the job's current run ended, or null if it has work left. */
export function runEndedAt(service: Service, view: View): InstantMs | null {
  const { job } = service;
  const stoppedAt = job?.timedOutAt ?? job?.failure?.at;
  if (stoppedAt !== undefined) return stoppedAt;
  if (job?.wait !== undefined && isRunOpen(job)) return null;
  const run = runToCompletion(loadRun(service, view));
  const { mode } = service.spec;
  const tasks = [...run.completed.values()];
  const finishedSlots = new Set(run.completed.keys());
  for (const slot of run.slots.values()) {
    if (slot.live.length > 0) return null;
    if (isRunningOrFinished(run, slot)) finishedSlots.add(slot.key);
    tasks.push(...slot.tasks);
  }
  const hasWork =
    mode.kind === "replicated-job"
      ? finishedSlots.size < mode.totalCompletions
      : tasks.every((task) => task.jobIteration !== job?.iteration || task.desired === "remove") &&
        awaitsFirstTask(service, view);
  if (hasWork && isRunOpen(job)) return null;
  return tasks.reduce((last, task) => laterInstant(last, endedAt(task)), service.meta.createdAt);
}

/** Returns true for a failed task whose run may never end. A task of an awaited job always has a limit. */
export function isRetriedWithoutLimit(task: Task): boolean {
  const { condition, maxAttempts } = task.spec.restart ?? defaultRestart;
  return isOwnFailure(task) && condition !== "none" && !maxAttempts;
}

/** Returns whether a global job without tasks is about to get one. A schedule must not wait for that. */
function awaitsFirstTask(service: Service, view: View): boolean {
  if (service.job?.scheduledAt !== undefined) return false;
  return [...view.table("nodes").all()].some(
    (node) => node.spec.availability === "active" && isEligibleForGlobalTask(node, service),
  );
}

/** Stops the tasks that must not run. Returns whether the current run may start and replace tasks. */
function* mayContinue(context: ReconcileContext, run: JobRun): Steps<boolean> {
  const { service, builder, now } = context;
  if (yield* dropEarlierRuns(context, run)) return false;
  if (service.job?.restoredAt !== undefined) yield* dropUnstartedTasks(context, run);
  const { timedOutAt, failure } = service.job ?? {};
  if (timedOutAt === undefined && failure === undefined) return hasStarted(service);
  const reason = timedOutAt === undefined ? {} : ({ stopReason: "job-timeout" } as const);
  yield* eachInSteps(run.slots.values(), ({ live, suspended }) => {
    builder.add(
      [...live, ...suspended].map((task) => setDesiredState(task, "shutdown", now, reason)),
    );
  });
  return false;
}

/** After a rollback, a task with the rejected spec may finish, but must not begin. */
function* dropUnstartedTasks(context: ReconcileContext, { slots }: JobRun): Steps {
  const { service, builder, now } = context;
  const isUnstarted = ({ specVersion, desired, status }: Task) =>
    specVersion < service.specVersion &&
    (desired === "ready" || isBefore(status.state, "assigned"));
  yield* eachInSteps(slots.values(), ({ live }) => {
    builder.add(live.filter(isUnstarted).map((task) => setDesiredState(task, "shutdown", now)));
  });
}

/** Returns false while a scheduled job waits for its first run. */
function hasStarted({ job }: Service): boolean {
  return job !== undefined && job.startedAt !== null;
}

/**
 * Until an atomic deployment releases a job, a scheduled one keeps running its earlier spec. Returns
 * null for another one, which must not start yet.
 */
function selectVersion(context: ReconcileContext): ReconcileContext | null {
  const { service } = context;
  if (service.release == null) return context;
  const { previousSpec: previous, previousSpecVersion: version, job } = service;
  if (previous === null || job?.scheduledAt === undefined) return null;
  const earlier = {
    serviceLabels: previous.labels,
    spec: previous.task,
    specVersion: version ?? 0,
  };
  return withEarlierVersion(context, earlier);
}

/** Removes the unfinished tasks of earlier runs. Returns true if it changed a task, which triggers another reconciliation. */
function* dropEarlierRuns(context: ReconcileContext, { slots }: JobRun): Steps<boolean> {
  const { service, view, now, builder } = context;
  let hasChanges = false;
  yield* eachInSteps(slots.values(), (slot) => {
    for (const task of slot.tasks) {
      if (!isOfEarlierRun(task, service)) continue;
      builder.add([
        setDesiredState(task, isHistory(task, service, view) ? "shutdown" : "remove", now),
      ]);
      hasChanges = true;
    }
  });
  return hasChanges;
}

function isOfEarlierRun(task: Task, { job }: Service): boolean {
  return task.jobIteration !== job?.iteration && task.desired !== "remove";
}

/**
 * Reconciles one slot. Once any of its tasks has completed, the others are stopped. A node that was
 * considered lost may report a completion late.
 */
function stepJobSlot(
  context: ReconcileContext,
  run: JobRun,
  slot: Slot,
  mayReplace: boolean,
): void {
  if (hasCompleted(run, slot)) {
    const others = [...slot.live, ...slot.suspended];
    context.builder.add(others.map((task) => setDesiredState(task, "shutdown", context.now)));
  } else if (!holdSlot(context, slot) && !stepSuspended(context, slot)) {
    if (!hasRunningMigration(context, slot)) stepSlot(context, slot, mayReplace);
  }
}

/** A migration continues on a node that is drained, and keeps its volumes, because it may be changing data. */
function hasRunningMigration({ view }: ReconcileContext, { live }: Slot): boolean {
  return live.some((task) => isRunningMigration(task, view));
}

function hasCompleted({ completed }: JobRun, { key, tasks }: Slot): boolean {
  const isComplete = ({ status, desired }: Task) =>
    status.state === "complete" && desired !== "remove";
  return completed.has(key) || tasks.some(isComplete);
}

/** Returns whether the slot is running or has finished. */
function isRunningOrFinished(run: JobRun, slot: Slot): boolean {
  return slot.live.length > 0 || hasCompleted(run, slot) || isFinished(slot);
}

/** Starts more slots, lowest number first, while no more than `maxConcurrent` are active. */
function* startSlots(
  context: ReconcileContext,
  run: JobRun,
  maxConcurrent: number,
  totalCompletions: number,
): Steps {
  const usedSlotNumbers = new Set<number>();
  for (const { slot } of run.completed.values()) usedSlotNumbers.add(slot);
  let unfinishedCount = 0;
  let activeCount = 0;
  yield* eachInSteps(run.slots.values(), (slot) => {
    const isUnfinished = slot.live.length > 0 && !hasCompleted(run, slot);
    if (isRunningOrFinished(run, slot)) usedSlotNumbers.add(slot.number);
    if (isUnfinished) unfinishedCount += 1;
    if (isUnfinished || mayStillRun(context, slot)) activeCount += 1;
  });
  const neededCount = Math.min(
    totalCompletions - usedSlotNumbers.size,
    maxConcurrent - unfinishedCount,
  );
  const createCount = Math.max(0, Math.min(neededCount, createsPerDecisionMax));
  for (const number of freeSlotNumbers(usedSlotNumbers, createCount)) {
    const slot = run.slots.get(String(number));
    // A slot with a stopping task is already counted as active. Its new task waits until the old
    // task has stopped.
    if (slot === undefined || !mayStillRun(context, slot)) activeCount += 1;
    if (activeCount > maxConcurrent) return;
    const task = createSuccessor(context, slot, { slot: number, nodeId: null }, [], null);
    context.builder.add([checkRow("services", context.service), task]);
  }
  if (neededCount > createCount) context.builder.requeueAt(context.now);
}

/**
 * Returns whether a process of the slot may still be running. A task that does not stop is
 * eventually ignored, so that it cannot block the job.
 */
function mayStillRun({ view, now, builder }: ReconcileContext, slot: Slot): boolean {
  return slot.tasks.some((task) => {
    if (hasStopped(task, view)) return false;
    if (isLive(task)) return true;
    const deadline = stopDeadline(task);
    if (deadline > now) builder.requeueAt(deadline);
    return deadline > now;
  });
}

/**
 * Runs the job once on each active node that meets the constraints, including nodes that join
 * later.
 */
function runOnNodes(context: ReconcileContext, run: JobRun): void {
  const { service, view, now, builder } = context;
  const ineligibleSlots = new Map(run.slots);
  // After a rollback, only a node that has not had a task of the run gets one.
  const isRestored = service.job?.restoredAt !== undefined;
  let createdCount = 0;
  for (const node of view.table("nodes").all()) {
    if (!isEligibleForGlobalTask(node, service)) continue;
    const slot = run.slots.get(node.id);
    ineligibleSlots.delete(node.id);
    const isActive = node.spec.availability === "active";
    if (slot !== undefined && (slot.suspended.length > 0 || isRunningOrFinished(run, slot))) {
      stepJobSlot(context, run, slot, isActive && !isRestored);
      continue;
    }
    if (!isActive || run.completed.has(node.id) || (isRestored && slot !== undefined)) continue;
    if (createdCount < createsPerDecisionMax) {
      createdCount += 1;
      const task = createSuccessor(context, slot, { slot: 0, nodeId: node.id }, [], null);
      builder.add([checkRow("services", service), task]);
    } else {
      builder.requeueAt(now);
    }
  }
  for (const slot of ineligibleSlots.values()) {
    if (!hasRunningMigration(context, slot)) vacateNode(context, slot);
  }
}
