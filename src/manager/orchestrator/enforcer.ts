/** Constraint enforcer: rejects tasks whose constraints or reservations no longer hold on their node. */

import type { InstantMs } from "../../lib/clock.ts";
import { includesResources, subtractResources } from "../../model/generic-resources.ts";
import type { Node } from "../../model/node.ts";
import { noResources, type Resources } from "../../model/resources.ts";
import { isSuspended, type Task, type TaskStatus } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { type Controller, type Decision, noChange } from "../controller.ts";
import { meetsConstraints } from "./constraints.ts";
import { changesFitness } from "./service-keys.ts";
import { byAge, isLive } from "./slots.ts";

/** Keys are ids of nodes. */
export const enforcerController: Controller = {
  name: "enforcer",
  *keysForChange(change) {
    if (change.table !== "nodes" || change.after === null) return;
    if (changesFitness(change.before, change.after)) yield change.after.id;
  },
  *keysAtStart(view) {
    for (const node of view.table("nodes").all()) yield node.id;
  },
  reconcile(key, view, now): Decision {
    const node = view.table("nodes").get(key);
    const isActive = node?.state !== "down" && node?.spec.availability === "active";
    return node !== undefined && isActive ? enforce(node, view, now) : noChange;
  },
};

/** Rejects tasks that do not meet their service's constraints any more, or whose reservations no longer fit, oldest kept first. */
function enforce(node: Node, view: View, now: InstantMs): Decision {
  const groups: ActionGroup[] = [];
  let free = node.description?.resources ?? noResources;
  let freeGeneric = node.description?.genericResources ?? [];
  const tasks = [...view.table("tasks").by("node", node.id)].sort(byAge);
  for (const task of tasks) {
    const mayContinue = isLive(task) || isSuspended(task);
    if (!isPresent(task) || !mayContinue || task.attached !== undefined) continue;
    const service = view.table("services").get(task.serviceId);
    const placement = (service?.spec.task ?? task.spec).placement;
    const wants = task.spec.reservations ?? noResources;
    const fits =
      node.description === null ||
      (isWithin(wants, free) && includesResources(freeGeneric, task.genericResources));
    if (meetsConstraints(placement, node) && fits) {
      free = minus(free, wants);
      freeGeneric = subtractResources(freeGeneric, task.genericResources);
      continue;
    }
    const status: TaskStatus = {
      ...task.status,
      state: "rejected",
      message: "task rejected by constraint enforcer",
      error: "assigned node no longer meets constraints",
      at: now,
      appliedAt: now,
    };
    groups.push([updateRow("tasks", task, { status })]);
  }
  return groups.length === 0 ? noChange : { groups, requeueAt: null };
}

/** Assigned, and not known to have ended. */
export function isPresent({ status: { state } }: Task): boolean {
  return !isBefore(state, "assigned") && !isTerminal(state);
}

function isWithin(wants: Resources, free: Resources): boolean {
  return wants.nanoCpus <= free.nanoCpus && wants.memoryBytes <= free.memoryBytes;
}

function minus(free: Resources, taken: Resources): Resources {
  return {
    nanoCpus: free.nanoCpus - taken.nanoCpus,
    memoryBytes: free.memoryBytes - taken.memoryBytes,
  };
}
