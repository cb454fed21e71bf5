/** Deletes the row of a removed network once the last stopping task has left it. */

import type { Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { removeRow } from "../../store/actions.ts";
import type { Change, View } from "../../store/types.ts";
import { type Controller, type Decision, noChange } from "../common/controller.ts";

/** The controller's keys are network IDs. */
export const networkRemovalController: Controller = {
  name: "network-removal",
  keysForChange: (change, view) => keysForChange(change, view),
  *keysAtStart(view) {
    for (const { id, removed } of view.table("networks").all()) if (removed) yield id;
  },
  reconcile(key, view): Decision {
    const network = view.table("networks").get(key);
    if (network?.removed !== true || isAttached(view, key)) return noChange;
    return { groups: [[removeRow("networks", network)]], requeueAt: null };
  },
};

/**
 * Returns whether any task on a node has an address on the network, including tasks that are
 * stopping.
 */
export function isAttached(view: View, networkId: string): boolean {
  for (const task of view.table("tasks").by("network", networkId)) {
    if (
      isLiveOnNode(task) &&
      task.attachments.some((attachment) => attachment.networkId === networkId)
    )
      return true;
  }
  return false;
}

function isLiveOnNode({ status: { state } }: Task): boolean {
  return !isBefore(state, "assigned") && !isTerminal(state);
}

function* keysForChange(change: Change, view: View): Iterable<string> {
  if (change.table === "networks") {
    if (change.after?.removed) yield change.after.id;
    return;
  }
  if (change.table !== "tasks" || change.before === null) return;
  if (change.after !== null && isLiveOnNode(change.after)) return;
  for (const { networkId } of change.before.attachments) {
    if (view.table("networks").get(networkId)?.removed) yield networkId;
  }
}
