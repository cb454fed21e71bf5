/** Slots that stay on the node where they first ran, where the service's label says so: their data is there. */
import { isSticky } from "../../model/placement-labels.ts";
import type { Service } from "../../model/service.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import type { Slot } from "./slots.ts";

/** The node that the slot's next task has to go to; null: any. A node that was removed takes its claim with it. */
export function homeOf({ spec, homes }: Service, slot: number, view: View): string | null {
  const home = isSticky(spec) ? homes?.[slot] : undefined;
  return home !== undefined && view.table("nodes").get(home) !== undefined ? home : null;
}

/** The service's row with the nodes of slots that have come to run; null when there is no news. */
export function keepHomes(
  service: Service,
  slots: ReadonlyMap<string, Slot>,
  view: View,
): Action | null {
  if (!isSticky(service.spec)) {
    return service.homes === undefined || Object.keys(service.homes).length === 0
      ? null
      : updateRow("services", service, { homes: {} });
  }
  const found = [...slots.values()].flatMap(({ number, tasks }): [number, string][] => {
    const first = tasks.find(({ status }) => status.state === "running");
    const isKnown = homeOf(service, number, view) !== null;
    return isKnown || first === undefined || first.nodeId === null ? [] : [[number, first.nodeId]];
  });
  if (found.length === 0) return null;
  return updateRow("services", service, {
    homes: { ...service.homes, ...Object.fromEntries(found) },
  });
}
