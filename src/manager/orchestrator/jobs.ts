/**
 * The controllers for jobs. In each run, every slot of a replicated job and every node of a global
 * job completes once (swarmkit manager/orchestrator/jobs).
 */

import { type InstantMs, laterInstant } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { eachInSteps, filterInSteps, runToCompletion, type Steps } from "../../lib/steps.ts";
import type { Service } from "../../model/service.ts";
import { slotKey, type Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { checkRow } from "../../store/actions.ts";
import type { View } from "../../store/types.ts";
import { type Controller, inSteps, noChange } from "../common/controller.ts";
import { saveDataLocations } from "../common/data-location.ts";
import { createsPerDecisionMax } from "../common/limits.ts";
import { DecisionBuilder, setDesiredState } from "../common/rows.ts";
import { groupBySlot, hasStopped, isLive, type Slot, stopDeadline } from "../common/slots.ts";
import type { ReconcileContext } from "./context.ts";
import { withEarlierVersion } from "./earlier-version.ts";
import { vacateNode } from "./global.ts";
import { isEligibleForGlobalTask } from "./global-nodes.ts";
import { createSuccessor, endedAt, isFinished, stepSlot } from "./restart.ts";
import { freeSlotNumbers } from "./scale.ts";
import { serviceIdsByMode, serviceKeysForChange } from "./service-keys.ts";
import { stepSuspended } from "./suspension.ts";

/** The controller's keys are service IDs. */
export const replicatedJobController: Controller = {
  name: "replicated-job",
  keysForChange: (change, view) => serviceKeysForChange(change, view, "replicated-job"),
  keysAtStart: (view) => serviceIdsByMode(view, "replicated-job"),
  ...inSteps(function* (key, view, now, random) {
    const service = view.table("services").get(key);
    if (service?.spec.mode.kind !== "replicated-job") return noChange;
    const context = createContext(service, view, now, random);
    if (context === null) return noChange;
    const run = yield* loadRun(service, view);
    const outdated = yield* filterInSteps(run.slots.values(), ({ tasks }) =>
      tasks.some((task) => isOfEarlierRun(task, service)),
    );
    const locations = saveDataLocations(service, outdated, view);
    if (locations !== null) return { groups: [[locations]], requeueAt: now };
    if (yield* mayContinue(context, run)) {
      const { maxConcurrent, totalCompletions } = service.spec.mode;
      const isOpen = service.job?.restoredAt === undefined;
      yield* eachInSteps(run.slots.values(), (slot) => stepJobSlot(context, run, slot, isOpen));
      if (isOpen) yield* startSlots(context, run, maxConcurrent, totalCompletions);
    }
    return context.builder.decision();
  }),
};

/** The controller's keys are service IDs. */
export const globalJobController: Controller = {
  name: "global-job",
  keysForChange: (change, view) => serviceKeysForChange(change, view, "global-job"),
  keysAtStart: (view) => serviceIdsByMode(view, "global-job"),
  ...inSteps(function* (key, view, now, random) {
    const service = view.table("services").get(key);
    if (service?.spec.mode.kind !== "global-job") return noChange;
    const context = createContext(service, view, now, random);
    if (context === null) return noChange;
    const run = yield* loadRun(service, view);
    if (yield* mayContinue(context, run)) runOnNodes(context, run);
    return context.builder.decision();
  }),
};

/**
 * The tasks of a job. Completed tasks are kept separately, because a large job has many and they
 * need little processing.
 */
interface JobRun {
  /** The completed task of each slot, once its desired state is shutdown. */
  readonly completed: ReadonlyMap<string, Task>;
  /** All other tasks, including those of earlier runs that are not yet history. */
  readonly slots: ReadonlyMap<string, Slot>;
}

function* loadRun(service: Service, view: View): Steps<JobRun> {
  const { id, job } = service;
  const completed = new Map<string, Task>();
  const others: Task[] = [];
  yield* eachInSteps(view.table("tasks").by("service", id), (task) => {
    if (task.desired === "shutdown" && isHistory(task, service, view)) return;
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
  if (service.job?.timedOutAt !== undefined) return service.job.timedOutAt;
  const run = runToCompletion(loadRun(service, view));
  const { mode } = service.spec;
  const tasks = [...run.completed.values()];
  const finishedSlots = new Set(run.completed.keys());
  for (const slot of run.slots.values()) {
    if (slot.live.length > 0) return null;
    if (isRunningOrFinished(run, slot)) finishedSlots.add(slot.key);
    tasks.push(...slot.tasks);
  }
  const hasWork = mode.kind === "replicated-job" && finishedSlots.size < mode.totalCompletions;
  if (hasWork && service.job?.restoredAt === undefined) return null;
  return tasks.reduce((last, task) => laterInstant(last, endedAt(task)), service.meta.createdAt);
}

/** Stops the tasks that must not run. Returns whether the current run may start and replace tasks. */
function* mayContinue(context: ReconcileContext, run: JobRun): Steps<boolean> {
  const { service, builder, now } = context;
  if (yield* dropEarlierRuns(context, run)) return false;
  if (service.job?.restoredAt !== undefined) yield* dropUnstartedTasks(context, run);
  if (service.job?.timedOutAt === undefined) return hasStarted(service);
  yield* eachInSteps(run.slots.values(), ({ live, suspended }) => {
    const reason = { stopReason: "job-timeout" } as const;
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
function createContext(
  service: Service,
  view: View,
  now: InstantMs,
  random: Random,
): ReconcileContext | null {
  // A run keeps its tasks when the spec changes, so they are never dirty.
  const context = {
    service,
    view,
    now,
    random,
    builder: new DecisionBuilder(),
    isDirty: () => false,
  };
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
  } else if (!stepSuspended(context, slot)) {
    stepSlot(context, slot, mayReplace);
  }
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
  for (const slot of ineligibleSlots.values()) vacateNode(context, slot);
}
