/** Finds the nodes on which tasks have used a volume before it became a managed one. */

import { dataLocation } from "../../../manager/common/data-location.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { templateTask } from "../../../manager/common/task-volumes.ts";
import { isTerminal } from "../../../model/task-state.ts";
import { mountedVolumes } from "../../../model/volume-declarations.ts";
import type { View } from "../../../store/types.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";

/** The maximum number of nodes that the message about an ambiguous volume names. */
const namedNodesMax = 10;

type NodesByVolume = Map<string, Set<string>>;

/**
 * Returns a function that finds the nodes on which the tasks of any service have used a volume. The
 * copies of stopped slots count only if no other slot uses the volume.
 */
export function createDataNodeLookup(view: View): (name: string) => readonly string[] {
  let found: ReturnType<typeof findDataNodes> | null = null;
  return (name) => {
    found ??= findDataNodes(view);
    return [...(found.live.get(name) ?? found.stopped.get(name) ?? [])];
  };
}

/** Returns the row fields for a volume that has data on these nodes, or null if there are none. */
export function toLocation(
  nodeIds: readonly string[],
  view: View,
): (Pick<ManagedVolume, "state"> & Partial<Omit<ManagedVolume, "meta">>) | null {
  const [nodeId] = nodeIds;
  if (nodeId === undefined) return null;
  if (nodeIds.length === 1) return { state: "adopting", nodeId, nodeName: nodeName(view, nodeId) };
  const names = nodeIds.map((id) => nodeName(view, id)).sort();
  const problem = `has data on ${names.length} nodes (${names.slice(0, namedNodesMax).join(", ")})`;
  return { state: "ambiguous", problem };
}

function findDataNodes(view: View): { live: NodesByVolume; stopped: NodesByVolume } {
  const live: NodesByVolume = new Map();
  const stopped: NodesByVolume = new Map();
  for (const service of view.table("services").by("mounts-volumes", "yes")) {
    const tasks = [...view.table("tasks").by("service", service.id)];
    const slots = tasks.filter(({ desired }) => !isTerminal(desired)).map(({ slot }) => slot);
    const found = slots.length === 0 ? stopped : live;
    for (const slot of new Set(slots.length === 0 ? [1] : slots)) {
      const data = dataLocation(service, slot, view);
      if (data === null || view.table("nodes").get(data.nodeId) === undefined) continue;
      const mounts = service.spec.task.container.mounts.filter(({ source }) =>
        data.volumes.includes(source ?? ""),
      );
      for (const { name } of mountedVolumes({ mounts }, templateTask(service, slot))) {
        found.set(name, (found.get(name) ?? new Set<string>()).add(data.nodeId));
      }
    }
  }
  return { live, stopped };
}
