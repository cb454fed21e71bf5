/** Controller of replicated services: so many slots, each with one task that is what the service wants. */
import { checkRow } from "../../store/actions.ts";
import type { Controller, Decision } from "../controller.ts";
import { noChange } from "../controller.ts";
import { keepDataLocations } from "./data-location.ts";
import { isDirty } from "./dirty.ts";
import { keepHomes } from "./homes.ts";
import { createsPerDecisionMax } from "./limits.ts";
import { stepMove } from "./move.ts";
import { isFinished, type ReconcileContext, stepSlot, successor } from "./restart.ts";
import { DecisionBuilder, desire } from "./rows.ts";
import { freeNumbers, keepOrder } from "./scale.ts";
import { serviceKeysForChange, servicesOf } from "./service-keys.ts";
import { type Slot, slotsOf } from "./slots.ts";
import { stepSuspended } from "./suspension.ts";
import { planUpdate, startSlot } from "./update.ts";

/** Keys are ids of services. */
export const replicatedController: Controller = {
  name: "replicated",
  keysForChange: (change, view) => serviceKeysForChange(change, view, "replicated"),
  keysAtStart: (view) => servicesOf(view, "replicated"),
  reconcile(key, view, now, random): Decision {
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
    const slots = slotsOf(view, service.id);
    const homes = keepHomes(service, slots, view);
    if (homes !== null) return { groups: [[homes]], requeueAt: now };
    const counted = [...slots.values()].filter((slot) => slot.live.length > 0 || isFinished(slot));
    const { replicas } = service.spec.mode;
    const order = counted.length > replicas ? keepOrder(counted) : counted;
    const locations = keepDataLocations(service, order.slice(replicas), view);
    if (locations !== null) return { groups: [[locations]], requeueAt: now };
    const kept = scale(context, slots, order, replicas);
    stepSlots(context, kept, () => true);
    return context.out.decision();
  },
};

/** Moves the update on, and every slot that the update does not touch now. `mayReplace` says where something new may start. */
export function stepSlots(
  context: ReconcileContext,
  slots: readonly Slot[],
  mayReplace: (slot: Slot) => boolean,
): void {
  const plan = planUpdate(context, slots.filter(mayReplace));
  if (!plan.rollsBack) {
    for (const slot of slots) {
      if (stepSuspended(context, slot)) continue;
      if (plan.start.has(slot)) startSlot(context, slot);
      else if (!stepMove(context, slot)) stepSlot(context, slot, mayReplace(slot));
    }
  }
  // Last: the groups before it hold themselves to the service as it was read.
  if (plan.service !== null) context.out.add([plan.service]);
}

/** Adds or removes slots, and returns those that stay, by number. The last of `counted` are removed first. */
function scale(
  context: ReconcileContext,
  slots: ReadonlyMap<string, Slot>,
  counted: readonly Slot[],
  replicas: number,
): readonly Slot[] {
  for (const victim of counted.slice(replicas)) remove(context, victim);
  const kept = counted.slice(0, replicas).sort((a, b) => a.number - b.number);

  const missing = Math.max(0, replicas - counted.length);
  const now = Math.min(missing, createsPerDecisionMax);
  const numbers = freeNumbers(new Set(counted.map(({ number }) => number)), now);
  for (const number of numbers) {
    const place = { slot: number, nodeId: null };
    const task = successor(context, slots.get(String(number)), place, [], null);
    context.out.add([checkRow("services", context.service), task]);
  }
  if (missing > now) context.out.lookAt(context.now);

  const used = new Set([...counted.map(({ number }) => number), ...numbers]);
  // Ended tasks of slots that are not wanted any more are removed too: their history belongs to no slot.
  for (const slot of slots.values()) if (!used.has(slot.number)) remove(context, slot);
  return kept;
}

function remove(context: ReconcileContext, slot: Slot): void {
  const present = slot.tasks.filter((task) => task.desired !== "remove");
  context.out.add(present.map((task) => desire(task, "remove", context.now)));
}
