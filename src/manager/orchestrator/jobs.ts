/** Controllers of jobs: in each run, every slot of a replicated job and every node of a global one completes once (swarmkit manager/orchestrator/jobs). */

import { type InstantMs, laterInstant } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { eachInSteps, filterInSteps, finish, type Steps } from "../../lib/steps.ts";
import type { Service } from "../../model/service.ts";
import { slotKey, type Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { checkRow } from "../../store/actions.ts";
import type { View } from "../../store/types.ts";
import { type Controller, inSteps, noChange } from "../controller.ts";
import type { ReconcileContext } from "./context.ts";
import { keepDataLocations } from "./data-location.ts";
import { isEligibleForGlobalTask, vacateNode } from "./global.ts";
import { createsPerDecisionMax } from "./limits.ts";
import { endedAt, isFinished, stepSlot, successor } from "./restart.ts";
import { DecisionBuilder, desire } from "./rows.ts";
import { freeNumbers } from "./scale.ts";
import { serviceKeysForChange, servicesOf } from "./service-keys.ts";
import { givenUpAt, isLive, isOver, type Slot, slotsAmong } from "./slots.ts";
import { stepSuspended } from "./suspension.ts";

/** Keys are ids of services. */
export const replicatedJobController: Controller = {
  name: "replicated-job",
  keysForChange: (change, view) => serviceKeysForChange(change, view, "replicated-job"),
  keysAtStart: (view) => servicesOf(view, "replicated-job"),
  ...inSteps(function* (key, view, now, random) {
    const service = view.table("services").get(key);
    if (service?.spec.mode.kind !== "replicated-job") return noChange;
    const context = contextOf(service, view, now, random);
    const run = yield* runOf(service, view);
    const outdated = yield* filterInSteps(run.slots.values(), ({ tasks }) =>
      tasks.some((task) => isOfEarlierRun(task, service)),
    );
    const locations = keepDataLocations(service, outdated, view);
    if (locations !== null) return { groups: [[locations]], requeueAt: now };
    if (!(yield* dropEarlierRuns(context, run)) && hasBegun(service)) {
      const { maxConcurrent, totalCompletions } = service.spec.mode;
      yield* eachInSteps(run.slots.values(), (slot) => stepJobSlot(context, run, slot, true));
      yield* fill(context, run, maxConcurrent, totalCompletions);
    }
    return context.out.decision();
  }),
};

/** Keys are ids of services. */
export const globalJobController: Controller = {
  name: "global-job",
  keysForChange: (change, view) => serviceKeysForChange(change, view, "global-job"),
  keysAtStart: (view) => servicesOf(view, "global-job"),
  ...inSteps(function* (key, view, now, random) {
    const service = view.table("services").get(key);
    if (service?.spec.mode.kind !== "global-job") return noChange;
    const context = contextOf(service, view, now, random);
    const run = yield* runOf(service, view);
    if (!(yield* dropEarlierRuns(context, run)) && hasBegun(service)) runOnNodes(context, run);
    return context.out.decision();
  }),
};

/** The tasks of a job. Those that completed are most of a large one, and cost least to look at. */
interface Run {
  /** By slot, the task that completed and was told so. */
  readonly completed: ReadonlyMap<string, Task>;
  /** All other tasks, including those of earlier runs that are not yet history. */
  readonly slots: ReadonlyMap<string, Slot>;
}

function* runOf(service: Service, view: View): Steps<Run> {
  const { id, job } = service;
  const completed = new Map<string, Task>();
  const others: Task[] = [];
  yield* eachInSteps(view.table("tasks").by("service", id), (task) => {
    if (task.desired === "shutdown" && isHistory(task, service, view)) return;
    const isDone = task.status.state === "complete" && task.desired === "shutdown";
    if (isDone && task.jobIteration === job?.iteration) completed.set(slotKey(task), task);
    else others.push(task);
  });
  return { completed, slots: yield* slotsAmong(others) };
}

/** Whether a task of an earlier run is kept, with its logs, until the task history limit removes it. */
function isHistory(task: Task, { job }: Service, view: View): boolean {
  if (task.jobIteration === job?.iteration || !isTerminal(task.status.state)) return false;
  return task.nodeId !== null && view.table("nodes").get(task.nodeId) !== undefined;
}

/** When the present run of a job ended; null while there is work left. */
export function runEndedAt(service: Service, view: View): InstantMs | null {
  const run = finish(runOf(service, view));
  const { mode } = service.spec;
  const tasks = [...run.completed.values()];
  const places = new Set(run.completed.keys());
  for (const slot of run.slots.values()) {
    if (slot.live.length > 0) return null;
    if (isTaken(run, slot)) places.add(slot.key);
    tasks.push(...slot.tasks);
  }
  if (mode.kind === "replicated-job" && places.size < mode.totalCompletions) return null;
  return tasks.reduce((last, task) => laterInstant(last, endedAt(task)), service.meta.createdAt);
}

/** False while a job waits for the first time of its schedule. */
function hasBegun({ job }: Service): boolean {
  return job !== undefined && job.startedAt !== null;
}

function contextOf(service: Service, view: View, now: InstantMs, random: Random): ReconcileContext {
  // Every update begins a new run, so what belongs to the present one is what is wanted.
  return { service, view, now, random, out: new DecisionBuilder(), isDirty: () => false };
}

/** Removes the unfinished tasks of earlier runs. Returns true if it changed a task, which triggers another reconciliation. */
function* dropEarlierRuns(context: ReconcileContext, { slots }: Run): Steps<boolean> {
  const { service, view, now, out } = context;
  let found = false;
  yield* eachInSteps(slots.values(), (slot) => {
    for (const task of slot.tasks) {
      if (!isOfEarlierRun(task, service)) continue;
      out.add([desire(task, isHistory(task, service, view) ? "shutdown" : "remove", now)]);
      found = true;
    }
  });
  return found;
}

function isOfEarlierRun(task: Task, { job }: Service): boolean {
  return task.jobIteration !== job?.iteration && task.desired !== "remove";
}

/** One step of a slot. Once one of its tasks has completed, the others stop: a node that was thought lost may tell so late. */
function stepJobSlot(context: ReconcileContext, run: Run, slot: Slot, mayReplace: boolean): void {
  if (hasCompleted(run, slot)) {
    const others = [...slot.live, ...slot.suspended];
    context.out.add(others.map((task) => desire(task, "shutdown", context.now)));
  } else if (!stepSuspended(context, slot)) {
    stepSlot(context, slot, mayReplace);
  }
}

function hasCompleted({ completed }: Run, { key, tasks }: Slot): boolean {
  const ended = ({ status, desired }: Task) => status.state === "complete" && desired !== "remove";
  return completed.has(key) || tasks.some(ended);
}

/** Whether the slot has had its run, or has it now. */
function isTaken(run: Run, slot: Slot): boolean {
  return slot.live.length > 0 || hasCompleted(run, slot) || isFinished(slot);
}

/** Runs further slots, the lowest first, as long as no more than `maxConcurrent` are at work. */
function* fill(
  context: ReconcileContext,
  run: Run,
  maxConcurrent: number,
  totalCompletions: number,
): Steps {
  const taken = new Set<number>();
  for (const { slot } of run.completed.values()) taken.add(slot);
  let open = 0;
  let busy = 0;
  yield* eachInSteps(run.slots.values(), (slot) => {
    const isOpen = slot.live.length > 0 && !hasCompleted(run, slot);
    if (isTaken(run, slot)) taken.add(slot.number);
    if (isOpen) open += 1;
    if (isOpen || mayRun(context, slot)) busy += 1;
  });
  const wanted = Math.min(totalCompletions - taken.size, maxConcurrent - open);
  const now = Math.max(0, Math.min(wanted, createsPerDecisionMax));
  for (const number of freeNumbers(taken, now)) {
    const slot = run.slots.get(String(number));
    // A slot where an earlier task still stops counts already; the new one waits for it.
    if (slot === undefined || !mayRun(context, slot)) busy += 1;
    if (busy > maxConcurrent) return;
    const task = successor(context, slot, { slot: number, nodeId: null }, [], null);
    context.out.add([checkRow("services", context.service), task]);
  }
  if (wanted > now) context.out.lookAt(context.now);
}

/** Whether a process of the slot may still run. One that does not stop is given up at last, so that it does not hold the job up. */
function mayRun({ view, now, out }: ReconcileContext, slot: Slot): boolean {
  return slot.tasks.some((task) => {
    if (isOver(task, view)) return false;
    if (isLive(task)) return true;
    const until = givenUpAt(task);
    if (until > now) out.lookAt(until);
    return until > now;
  });
}

/** One run on each active node that meets the constraints, also on those that come later. */
function runOnNodes(context: ReconcileContext, run: Run): void {
  const { service, view, now, out } = context;
  const left = new Map(run.slots);
  let created = 0;
  for (const node of view.table("nodes").all()) {
    if (!isEligibleForGlobalTask(node, service)) continue;
    const slot = run.slots.get(node.id);
    left.delete(node.id);
    const isActive = node.spec.availability === "active";
    if (slot !== undefined && (slot.suspended.length > 0 || isTaken(run, slot))) {
      stepJobSlot(context, run, slot, isActive);
      continue;
    }
    if (!isActive || run.completed.has(node.id)) continue;
    if (created < createsPerDecisionMax) {
      created += 1;
      const task = successor(context, slot, { slot: 0, nodeId: node.id }, [], null);
      out.add([checkRow("services", service), task]);
    } else {
      out.lookAt(now);
    }
  }
  for (const slot of left.values()) vacateNode(context, slot);
}
