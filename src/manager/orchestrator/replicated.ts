/**
 * The controller for replicated services, which maintains the desired number of slots, each with
 * one up-to-date task.
 */

import { eachInSteps, filterInSteps, type Steps, sortInSteps } from "../../lib/steps.ts";
import { readCanaryPolicy } from "../../model/canary.ts";
import { isAsleep } from "../../model/sleep.ts";
import type { Task } from "../../model/task.ts";
import { checkRow } from "../../store/actions.ts";
import { type Controller, type Decision, inSteps, noChange } from "../common/controller.ts";
import { saveDataLocations } from "../common/data-location.ts";
import { isDirty } from "../common/dirty.ts";
import { createsPerDecision } from "../common/limits.ts";
import { DecisionBuilder, setDesiredState } from "../common/rows.ts";
import { groupBySlot, type Slot } from "../common/slots.ts";
import { type OtherSlots, stepCanaries, stepCanary } from "./canary.ts";
import type { ReconcileContext } from "./context.ts";
import { stepHeldUpdate } from "./held-update.ts";
import { recordHomes } from "./homes.ts";
import { stepMove } from "./move.ts";
import { createSuccessor, isFinished, stepSlot } from "./restart.ts";
import { freeSlotNumbers, sortByKeepPriority } from "./scale.ts";
import { serviceIdsByMode, serviceKeysForChange } from "./service-keys.ts";
import { hasSlept, stopForSleep, wakeSlot } from "./sleep.ts";
import { stepSuspended } from "./suspension.ts";
import { noUnreadSlots, planUpdate, replaceSlotTasks, type UnreadSlots } from "./update.ts";
import { findWorkingSet } from "./working-set.ts";

/** The controller's keys are service IDs. */
export const replicatedController: Controller = {
  name: "replicated",
  keysForChange: (change, view) => serviceKeysForChange(change, view, "replicated"),
  keysAtStart: (view) => serviceIdsByMode(view, "replicated"),
  ...inSteps(function* (key, view, now, random) {
    const service = view.table("services").get(key);
    if (service?.spec.mode.kind !== "replicated") return noChange;
    const context: ReconcileContext = {
      service,
      view,
      now,
      random,
      builder: new DecisionBuilder(),
      isDirty: (task) => isDirty(task, service, view),
    };
    const { replicas } = service.spec.mode;
    // A service with fewer rows than replicas is growing, and must find the free slot numbers.
    const isGrowing = view.table("tasks").count("service", service.id) < replicas;
    const workingSet = isGrowing ? null : yield* findWorkingSet(context);
    if (workingSet !== null) {
      const { tasks, unread } = workingSet;
      const slots = yield* groupBySlot(selectTasks(tasks, false));
      const existingSlots = yield* filterInSteps(slots.values(), exists);
      if (existingSlots.length + unread.total === replicas)
        return yield* reconcileSlots(context, slots, () => tasks, existingSlots.length, unread);
    }
    const readTasks = () => view.table("tasks").by("service", service.id);
    const slots = yield* groupBySlot(selectTasks(readTasks(), false));
    return yield* reconcileSlots(context, slots, readTasks, replicas, noUnreadSlots);
  }),
};

/** `replicas` is the number of slots that should exist besides the unread ones. */
function* reconcileSlots(
  context: ReconcileContext,
  slots: ReadonlyMap<string, Slot>,
  readTasks: () => Iterable<Task>,
  replicas: number,
  unread: UnreadSlots,
): Steps<Decision> {
  const { service, view, now } = context;
  if (isAsleep(service)) {
    yield* stopForSleep(context, slots.values());
    return context.builder.decision();
  }
  const others = yield* planOtherSlots(context, slots, readTasks);
  if (others.kind === "skip") return context.builder.decision();
  const homes = recordHomes(service, slots, view);
  if (homes !== null) return { groups: [[homes]], requeueAt: now };
  const existingSlots = yield* filterInSteps(slots.values(), exists);
  const orderedSlots =
    existingSlots.length > replicas
      ? yield* sortByKeepPriority(existingSlots, service.spec)
      : existingSlots;
  const locations = saveDataLocations(service, orderedSlots.slice(replicas), view);
  if (locations !== null) return { groups: [[locations]], requeueAt: now };
  if (others.kind === "keep") {
    const kept = yield* scale(others.context, slots, orderedSlots, replicas, others.takenNumbers);
    yield* eachInSteps(kept, (slot) =>
      stepWithoutUpdate(others.contextOf?.(slot) ?? others.context, slot, true),
    );
  } else {
    const kept = yield* scale(context, slots, orderedSlots, replicas, others.takenNumbers);
    yield* stepSlots(context, kept, () => true, unread);
  }
  return context.builder.decision();
}

/** Returns true if the slot counts as one of the replicas. */
function exists(slot: Slot): boolean {
  return slot.live.length > 0 || isFinished(slot) || hasSlept(slot);
}

/**
 * Advances the rolling update, and reconciles the slots that it does not replace now. `mayReplace`
 * selects the slots in which new tasks may start.
 */
export function* stepSlots(
  context: ReconcileContext,
  slots: readonly Slot[],
  mayReplace: (slot: Slot) => boolean,
  unread: UnreadSlots,
): Steps {
  const plan = yield* planUpdate(context, slots.filter(mayReplace), unread);
  if (!plan.rollsBack) {
    yield* eachInSteps(slots, (slot) => {
      if (!plan.slotsToReplace.has(slot)) stepWithoutUpdate(context, slot, mayReplace(slot));
      else if (!stepSuspended(context, slot)) replaceSlotTasks(context, slot);
    });
  }
  // Write the service last, because the earlier groups check the version that was read.
  if (plan.service !== null) context.builder.add([plan.service]);
}

export function stepWithoutUpdate(
  context: ReconcileContext,
  slot: Slot,
  mayReplace: boolean,
): void {
  if (wakeSlot(context, slot) || stepSuspended(context, slot) || stepMove(context, slot)) return;
  stepSlot(context, slot, mayReplace);
}

function* selectTasks(tasks: Iterable<Task>, canaries: boolean): Iterable<Task> {
  for (const task of tasks) {
    if ((task.isCanary === true) === canaries) yield task;
  }
}

/** Reconciles an update that must wait, and the canaries if the service has or needs any. */
function* planOtherSlots(
  context: ReconcileContext,
  slots: ReadonlyMap<string, Slot>,
  readTasks: () => Iterable<Task>,
): Steps<OtherSlots> {
  const { service } = context;
  // The field is null, and not absent, once the service has had canaries.
  const mayHaveCanaries = service.canary !== undefined || readCanaryPolicy(service.spec) !== null;
  const grouped = yield* groupBySlot(mayHaveCanaries ? selectTasks(readTasks(), true) : []);
  const canaries = [...grouped.values()].sort((a, b) => a.number - b.number);
  const phase = service.canary?.phase;
  // These phases start no task.
  const isFinishing = phase === "aborting" || phase === "adopting";
  const held = isFinishing ? null : yield* stepHeldUpdate(context, [slots.values(), canaries]);
  if (held === "skip") return { kind: "skip" };
  if (held !== null) {
    for (const slot of canaries)
      stepCanary({ ...held.contextOf(slot), isCanary: true }, slot, true);
    if (phase === "switched") return { kind: "skip" };
    return { kind: "keep", ...held, takenNumbers: canaries.map(({ number }) => number) };
  }
  if (!mayHaveCanaries) return { kind: "update", takenNumbers: [] };
  return stepCanaries(context, { canaries, others: [...slots.values()] });
}

/**
 * Adds or removes slots, and returns the remaining ones sorted by number. Slots at the end of
 * `existingSlots` are removed first.
 */
function* scale(
  context: ReconcileContext,
  slots: ReadonlyMap<string, Slot>,
  existingSlots: readonly Slot[],
  replicas: number,
  takenNumbers: readonly number[],
): Steps<readonly Slot[]> {
  yield* eachInSteps(existingSlots.slice(replicas), (surplusSlot) =>
    removeSlot(context, surplusSlot),
  );
  const keptSlots = yield* sortInSteps(
    existingSlots.slice(0, replicas),
    (a, b) => a.number - b.number,
  );

  const missing = Math.max(0, replicas - existingSlots.length);
  const createCount = Math.min(missing, createsPerDecision(existingSlots.length));
  const usedNumbers = new Set<number>(takenNumbers);
  yield* eachInSteps(existingSlots, ({ number }) => usedNumbers.add(number));
  yield* eachInSteps(freeSlotNumbers(usedNumbers, createCount), (number) => {
    usedNumbers.add(number);
    const target = { slot: number, nodeId: null };
    const task = createSuccessor(context, slots.get(String(number)), target, [], null);
    context.builder.add([checkRow("services", context.service), task]);
  });
  if (missing > createCount) context.builder.requeueAt(context.now);

  // Also remove the ended tasks of slots that no longer exist.
  yield* eachInSteps(slots.values(), (slot) => {
    if (!usedNumbers.has(slot.number)) removeSlot(context, slot);
  });
  return keptSlots;
}

function removeSlot(context: ReconcileContext, slot: Slot): void {
  const remaining = slot.tasks.filter((task) => task.desired !== "remove");
  context.builder.add(remaining.map((task) => setDesiredState(task, "remove", context.now)));
}
