/** The controller for global services, which runs one task on each eligible node. */

import { eachInSteps } from "../../lib/steps.ts";
import type { Node } from "../../model/node.ts";
import { checkRow } from "../../store/actions.ts";
import { type Controller, inSteps, noChange } from "../common/controller.ts";
import { isDirty } from "../common/dirty.ts";
import { createsPerDecisionMax } from "../common/limits.ts";
import { DecisionBuilder, setDesiredState } from "../common/rows.ts";
import { groupBySlot, type Slot } from "../common/slots.ts";
import type { ReconcileContext } from "./context.ts";
import { isEligibleForGlobalTask } from "./global-nodes.ts";
import { stepHeldUpdate } from "./held-update.ts";
import { stepSlots, stepWithoutUpdate } from "./replicated.ts";
import { createSuccessor, isFinished } from "./restart.ts";
import { serviceIdsByMode, serviceKeysForChange } from "./service-keys.ts";
import { stopOrSuspend } from "./suspension.ts";
import { noUnreadSlots } from "./update.ts";
import { findWorkingSet } from "./working-set.ts";

/** The controller's keys are service IDs. */
export const globalController: Controller = {
  name: "global",
  keysForChange: (change, view) => serviceKeysForChange(change, view, "global"),
  keysAtStart: (view) => serviceIdsByMode(view, "global"),
  ...inSteps(function* (key, view, now, random) {
    const service = view.table("services").get(key);
    if (service?.spec.mode.kind !== "global") return noChange;
    const current: ReconcileContext = {
      service,
      view,
      now,
      random,
      builder: new DecisionBuilder(),
      isDirty: (task) => isDirty(task, service, view),
    };
    const found = yield* findWorkingSet(current);
    // A decision that creates too many tasks ends at a node that depends on all the others.
    const workingSet = found !== null && found.keys.length <= createsPerDecisionMax ? found : null;
    const slots = yield* groupBySlot(
      workingSet?.tasks ?? view.table("tasks").by("service", service.id),
    );
    const held = yield* stepHeldUpdate(current, [slots.values()]);
    if (held === "skip") return current.builder.decision();
    const context = held?.context ?? current;
    const eligibleNodes = new Map<string, Node>();
    const nodes = view.table("nodes");
    const candidates = workingSet?.keys.toSorted().flatMap((id) => nodes.get(id) ?? []);
    yield* eachInSteps(candidates ?? nodes.all(), (node) => {
      if (isEligibleForGlobalTask(node, context.service)) eligibleNodes.set(node.id, node);
    });
    yield* eachInSteps(slots.values(), (slot) => {
      if (!eligibleNodes.has(slot.key)) vacateNode(context, slot);
    });
    const existingSlots = createMissingTasks(context, eligibleNodes, slots);
    // A paused node keeps its task, but gets no replacements or updates.
    const mayReplace = (slot: Slot) => eligibleNodes.get(slot.key)?.spec.availability === "active";
    if (held === null)
      yield* stepSlots(context, existingSlots, mayReplace, workingSet?.unread ?? noUnreadSlots);
    else {
      yield* eachInSteps(existingSlots, (slot) =>
        stepWithoutUpdate(held.contextOf(slot), slot, mayReplace(slot)),
      );
    }
    return context.builder.decision();
  }),
};

/**
 * Creates a task on each eligible node that has none. Returns the slots that already have a task.
 */
function createMissingTasks(
  context: ReconcileContext,
  eligibleNodes: ReadonlyMap<string, Node>,
  slots: ReadonlyMap<string, Slot>,
): readonly Slot[] {
  const existingSlots: Slot[] = [];
  let createdCount = 0;
  for (const node of eligibleNodes.values()) {
    const slot = slots.get(node.id);
    if (slot !== undefined && (slot.live.length + slot.suspended.length > 0 || isFinished(slot))) {
      existingSlots.push(slot);
    } else if (node.spec.availability === "active") {
      if (createdCount === createsPerDecisionMax) {
        context.builder.requeueAt(context.now);
        break;
      }
      createdCount += 1;
      const task = createSuccessor(context, slot, { slot: 0, nodeId: node.id }, [], null);
      context.builder.add([checkRow("services", context.service), task]);
    }
  }
  return existingSlots;
}

/**
 * Stops the tasks of a node that is no longer eligible. A silent node's tasks are suspended, and a
 * removed node's are deleted.
 */
export function vacateNode({ view, now, builder }: ReconcileContext, slot: Slot): void {
  const node = view.table("nodes").get(slot.key);
  if (node === undefined) {
    const remaining = slot.tasks.filter((task) => task.desired !== "remove");
    builder.add(remaining.map((task) => setDesiredState(task, "remove", now)));
    return;
  }
  const affected = node.state === "down" ? slot.live : [...slot.live, ...slot.suspended];
  builder.add(affected.map((task) => stopOrSuspend(task, view, now)));
}
