/** Decides which tasks wait because the swarm was restored without their ordinary volumes. */
import { allData, command, type Message, say } from "../../lib/advice.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import type { Service } from "../../model/service.ts";
import { compareCreation } from "../../model/stored.ts";
import type { DataLocation } from "../../model/task.ts";
import { describeVolumes, localVolumes } from "../../model/task-volumes.ts";
import { mountedVolumes } from "../../model/volume-declarations.ts";
import type { View } from "../../store/types.ts";
import { swarmLabels } from "../silence-policy.ts";
import { dataLocation, hasRun } from "./data-location.ts";
import { templateTask, unmanagedVolumes } from "./task-volumes.ts";

export interface LostData extends Pick<DataLocation, "nodeId" | "nodeName"> {
  /** The names, with templates expanded. */
  readonly volumes: readonly string[];
}

/**
 * Returns the volumes for which a slot waits, or null. The wait ends with a forced update of the
 * service, and a `shoal.data-wait` of zero declares the data disposable.
 */
export function findLostData(service: Service, slot: number, view: View): LostData | null {
  const saved = service.dataLocations?.[slot];
  if (saved?.lost === undefined || service.spec.task.forceUpdate > saved.lost.forceUpdate)
    return null;
  const waitMs =
    readLabel(shoalLabels.dataWait, service.spec.labels) ??
    readLabel(shoalLabels.dataWait, swarmLabels(view));
  if (waitMs === 0 || isSuperseded(saved, service, slot, view)) return null;
  const mounted = unmanagedVolumes(service, slot, view);
  const sources = saved.lost.volumes.filter((source) => mounted.includes(source));
  const volumes = expandVolumeNames(sources, service, slot);
  return volumes.length === 0 ? null : { nodeId: saved.nodeId, nodeName: saved.nodeName, volumes };
}

/** Returns true if a later task has run, so that its volumes are the slot's data now. */
function isSuperseded(saved: DataLocation, service: Service, slot: number, view: View): boolean {
  if (slot > 0) return dataLocation(service, slot, view)?.writer.id !== saved.writer.id;
  const isNodeGone = view.table("nodes").get(saved.nodeId) === undefined;
  const tasks = isNodeGone
    ? view.table("tasks").by("service", service.id)
    : view.table("tasks").by("slot", `${service.id}/${saved.nodeId}`);
  for (const task of tasks)
    if (hasRun(task) && compareCreation(task, saved.writer) > 0) return true;
  return false;
}

/** Returns the names of the volumes that the mount sources have in a slot. */
export function expandVolumeNames(
  sources: readonly string[],
  service: Service,
  slot: number,
): readonly string[] {
  return service.spec.task.container.mounts.flatMap((mount) => {
    const [source] = localVolumes({ mounts: [mount] });
    if (source === undefined || !sources.includes(source)) return [];
    const [volume] = mountedVolumes({ mounts: [mount] }, templateTask(service, slot));
    return volume?.name ?? source;
  });
}

/** Returns why a task waits for `lost`, and how to end the wait. */
export function describeLostData(lost: LostData, service: Service, view: View): Message {
  const { nodeId, nodeName, volumes } = lost;
  const node = view.table("nodes").get(nodeId);
  const host = node === undefined ? "the task's node" : (node.description?.hostname ?? nodeName);
  const start = command("service update", service.spec.name, {
    flags: ["--force"],
    loses: allData,
  });
  return say`the swarm was restored without ${describeVolumes(volumes, 0)} of the lost host ${nodeName}; copy the data to ${host} if you have it, and then run ${start}, which otherwise starts without the data`;
}
