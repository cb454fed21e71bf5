/**
 * Pins each slot of a sticky service to its home, which is the node where it first ran and where
 * its data is.
 */
import { isSticky } from "../../model/placement-labels.ts";
import type { Service } from "../../model/service.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import type { Slot } from "../common/slots.ts";

/**
 * Returns the node that the slot's next task must run on, or null if any node will do. Removing the
 * node unpins the slot.
 */
export function homeNodeId({ spec, homes }: Service, slot: number, view: View): string | null {
  const home = isSticky(spec) ? homes?.[slot] : undefined;
  return home !== undefined && view.table("nodes").get(home) !== undefined ? home : null;
}

/**
 * Returns the action that records the homes of newly running slots, or null if nothing has changed.
 */
export function recordHomes(
  service: Service,
  slots: ReadonlyMap<string, Slot>,
  view: View,
): Action | null {
  if (!isSticky(service.spec)) {
    return service.homes === undefined || Object.keys(service.homes).length === 0
      ? null
      : updateRow("services", service, { homes: {} });
  }
  const newHomes = [...slots.values()].flatMap(({ number, tasks }): [number, string][] => {
    const runningTask = tasks.find(({ status }) => status.state === "running");
    const hasHome = homeNodeId(service, number, view) !== null;
    return hasHome || runningTask === undefined || runningTask.nodeId === null
      ? []
      : [[number, runningTask.nodeId]];
  });
  if (newHomes.length === 0) return null;
  return updateRow("services", service, {
    homes: { ...service.homes, ...Object.fromEntries(newHomes) },
  });
}
