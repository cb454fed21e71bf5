/**
 * The constraint enforcer rejects tasks whose node no longer satisfies their constraints or
 * reservations.
 */

import type { InstantMs } from "../../lib/clock.ts";
import { isDeviceResource } from "../../model/device-reservations.ts";
import { includesResources, subtractResources } from "../../model/generic-resources.ts";
import type { Node } from "../../model/node.ts";
import { noResources, type Resources } from "../../model/resources.ts";
import { compareAge, isSuspended, type Task, type TaskStatus } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { awaitsUserNamespace } from "../../model/task-user-namespace.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { meetsConstraints } from "../common/constraints.ts";
import { type Controller, type Decision, noChange } from "../common/controller.ts";
import { isUnfinishedMigration } from "../common/migrations.ts";
import { isLive } from "../common/slots.ts";
import { taskVolumes } from "../common/task-volumes.ts";
import { needsFencing } from "../common/writers.ts";
import { isKeptByFeature } from "./kept-tasks.ts";
import { affectsEligibility } from "./service-keys.ts";

/** The controller's keys are node IDs. */
export const enforcerController: Controller = {
  name: "enforcer",
  *keysForChange(change) {
    if (change.table !== "nodes" || change.after === null) return;
    if (affectsEligibility(change.before, change.after)) yield change.after.id;
  },
  *keysAtStart(view) {
    for (const node of view.table("nodes").all()) yield node.id;
  },
  reconcile(key, view, now): Decision {
    const node = view.table("nodes").get(key);
    return node !== undefined && node.state !== "down" ? enforce(node, view, now) : noChange;
  },
};

/**
 * Rejects tasks that no longer meet their service's constraints, or whose reservations no longer
 * fit. Older tasks are kept first.
 */
function enforce(node: Node, view: View, now: InstantMs): Decision {
  const groups: ActionGroup[] = [];
  let free = node.description?.resources ?? noResources;
  let freeGeneric = node.description?.genericResources ?? [];
  const tasks = [...view.table("tasks").by("node", node.id)].sort(compareAge);
  for (const task of tasks) {
    const mayContinue = isLive(task) || isSuspended(task);
    if (!isOnNode(task) || !mayContinue || task.attached !== undefined || task.isEvicted) continue;
    if (node.description?.userNamespaces === undefined && awaitsUserNamespace(task)) {
      groups.push(reject(task, "assigned node no longer supports user namespaces", view, now));
      continue;
    }
    if (node.spec.availability !== "active") continue;
    const reserved = task.spec.reservations ?? noResources;
    // A task keeps a device that its node no longer reports. A CDI specification is missing for a
    // moment whenever a tool rewrites it, and a container does not need it once it runs.
    const generic = task.genericResources.filter((resource) => !isDeviceResource(resource));
    const fits =
      node.description === null ||
      (isWithin(reserved, free) && includesResources(freeGeneric, generic));
    if (fits && (mayStay(task, node, view) || isKeptByFeature(task, view))) {
      free = subtract(free, reserved);
      freeGeneric = subtractResources(freeGeneric, generic);
      continue;
    }
    groups.push(reject(task, "assigned node no longer meets constraints", view, now));
  }
  return groups.length === 0 ? noChange : { groups, requeueAt: null };
}

function reject(task: Task, error: string, view: View, now: InstantMs): ActionGroup {
  // A rejected task counts as stopped immediately, although its container may still be writing.
  if (needsFencing(task, view) || taskVolumes(task, view).length > 0) {
    return [updateRow("tasks", task, { isEvicted: true })];
  }
  const status: TaskStatus = {
    ...task.status,
    state: "rejected",
    message: "task rejected by constraint enforcer",
    error,
    at: now,
    appliedAt: now,
  };
  return [updateRow("tasks", task, { status })];
}

/**
 * Until an update has completed, it decides when the old tasks stop. A mistake in the new
 * constraints would otherwise stop them all at the next change of their nodes.
 */
function mayStay(task: Task, node: Node, view: View): boolean {
  if (task.oneOff?.kind === "step" || isUnfinishedMigration(task)) return true;
  const service = view.table("services").get(task.serviceId);
  if (meetsConstraints((service?.spec.task ?? task.spec).placement, node)) return true;
  const isUpdateOpen = service?.updateStatus?.state.endsWith("completed") === false;
  return isUpdateOpen && meetsConstraints(task.spec.placement, node);
}

/** Returns whether the task is assigned and has not ended. */
export function isOnNode({ status: { state } }: Task): boolean {
  return !isBefore(state, "assigned") && !isTerminal(state);
}

function isWithin(reserved: Resources, free: Resources): boolean {
  return reserved.nanoCpus <= free.nanoCpus && reserved.memoryBytes <= free.memoryBytes;
}

function subtract(free: Resources, taken: Resources): Resources {
  return {
    nanoCpus: free.nanoCpus - taken.nanoCpus,
    memoryBytes: free.memoryBytes - taken.memoryBytes,
  };
}
