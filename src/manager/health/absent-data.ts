/** Tells whether the data of a sleeping service is on a node that cannot serve its next client. */

import type { Service } from "../../model/service.ts";
import { describeVolumes } from "../../model/task-volumes.ts";
import type { View } from "../../store/types.ts";
import { dataLocation } from "../common/data-location.ts";
import { serviceSlots } from "../common/slots.ts";
import { taskVolumes } from "../common/task-volumes.ts";

/** Returns a clause that names the node and its volumes, or null if nothing is in the way. */
export function describeAbsentData(service: Service, view: View): string | null {
  if (service.spec.task.container.mounts.length === 0) return null;
  for (const { number, newest } of serviceSlots(view, service.id).values()) {
    if (newest?.stopReason !== "sleep") continue;
    const local = dataLocation(service, number, view);
    const managed = taskVolumes(newest, view).map(({ name, nodeId }) => ({
      nodeId,
      volumes: [name],
    }));
    for (const place of [...(local === null ? [] : [local]), ...managed]) {
      const node = view.table("nodes").get(place.nodeId ?? "");
      if (node === undefined) continue;
      const state =
        node.state === "down"
          ? "down"
          : { active: null, pause: "paused", drain: "drained" }[node.spec.availability];
      if (state === null) continue;
      const name = node.description?.hostname ?? node.id;
      return `node ${name}, which has ${describeVolumes(place.volumes, number)}, is ${state}`;
    }
  }
  return null;
}
