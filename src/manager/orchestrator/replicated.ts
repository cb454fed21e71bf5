/** Controller of replicated services: so many slots, each with one task that is what the service wants. */
import { eachInSteps, filterInSteps, type Steps, sortInSteps } from "../../lib/steps.ts";
import { checkRow } from "../../store/actions.ts";
import { type Controller, inSteps, noChange } from "../controller.ts";
import type { ReconcileContext } from "./context.ts";
import { keepDataLocations } from "./data-location.ts";
import { isDirty } from "./dirty.ts";
import { recordHomes } from "./homes.ts";
import { createsPerDecision } from "./limits.ts";
import { stepMove } from "./move.ts";
import { isFinished, stepSlot, successor } from "./restart.ts";
import { DecisionBuilder, desire } from "./rows.ts";
import { freeNumbers, keepOrder } from "./scale.ts";
import { serviceKeysForChange, servicesOf } from "./service-keys.ts";
import { type Slot, slotsAmong } from "./slots.ts";
import { stepSuspended } from "./suspension.ts";
import { planUpdate, startSlot } from "./update.ts";

/** Keys are ids of services. */
export const replicatedController: Controller = {
  name: "replicated",
  keysForChange: (change, view) => serviceKeysForChange(change, view, "replicated"),
  keysAtStart: (view) => servicesOf(view, "replicated"),
  ...inSteps(function* (key, view, now, random) {
    const service = view.table("services").get(key);
    if (service?.spec.mode.kind !== "replicated") return noChange;
    const context: ReconcileContext = {
      service,
      view,
      now,
      random,
      out: new DecisionBuilder(),
      isDirty: (task) => isDirty(task, service, view),
    };
    const slots = yield* slotsAmong(view.table("tasks").by("service", service.id));
    const homes = recordHomes(service, slots, view);
    if (homes !== null) return { groups: [[homes]], requeueAt: now };
    const counted = yield* filterInSteps(
      slots.values(),
      (slot) => slot.live.length > 0 || isFinished(slot),
    );
    const { replicas } = service.spec.mode;
    const order = counted.length > replicas ? yield* keepOrder(counted) : counted;
    const locations = keepDataLocations(service, order.slice(replicas), view);
    if (locations !== null) return { groups: [[locations]], requeueAt: now };
    const kept = yield* scale(context, slots, order, replicas);
    yield* stepSlots(context, kept, () => true);
    return context.out.decision();
  }),
};

/** Moves the update on, and every slot that the update does not touch now. `mayReplace` says where something new may start. */
export function* stepSlots(
  context: ReconcileContext,
  slots: readonly Slot[],
  mayReplace: (slot: Slot) => boolean,
): Steps {
  const plan = yield* planUpdate(context, slots.filter(mayReplace));
  if (!plan.rollsBack) {
    yield* eachInSteps(slots, (slot) => {
      if (stepSuspended(context, slot)) return;
      if (plan.start.has(slot)) startSlot(context, slot);
      else if (!stepMove(context, slot)) stepSlot(context, slot, mayReplace(slot));
    });
  }
  // Last: the groups before it hold themselves to the service as it was read.
  if (plan.service !== null) context.out.add([plan.service]);
}

/** Adds or removes slots, and returns those that stay, by number. The last of `counted` are removed first. */
function* scale(
  context: ReconcileContext,
  slots: ReadonlyMap<string, Slot>,
  counted: readonly Slot[],
  replicas: number,
): Steps<readonly Slot[]> {
  yield* eachInSteps(counted.slice(replicas), (victim) => remove(context, victim));
  const kept = yield* sortInSteps(counted.slice(0, replicas), (a, b) => a.number - b.number);

  const missing = Math.max(0, replicas - counted.length);
  const now = Math.min(missing, createsPerDecision(counted.length));
  const used = new Set<number>();
  yield* eachInSteps(counted, ({ number }) => used.add(number));
  yield* eachInSteps(freeNumbers(used, now), (number) => {
    used.add(number);
    const place = { slot: number, nodeId: null };
    const task = successor(context, slots.get(String(number)), place, [], null);
    context.out.add([checkRow("services", context.service), task]);
  });
  if (missing > now) context.out.lookAt(context.now);

  // Ended tasks of slots that are not wanted any more are removed too: their history belongs to no slot.
  yield* eachInSteps(slots.values(), (slot) => {
    if (!used.has(slot.number)) remove(context, slot);
  });
  return kept;
}

function remove(context: ReconcileContext, slot: Slot): void {
  const present = slot.tasks.filter((task) => task.desired !== "remove");
  context.out.add(present.map((task) => desire(task, "remove", context.now)));
}
