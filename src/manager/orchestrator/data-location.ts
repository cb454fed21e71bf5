/** Finds the node that has the local volumes of a slot. Each task passes it on to its successor. */
import type { Service } from "../../model/service.ts";
import type { DataLocation, Task } from "../../model/task.ts";
import { localVolumes } from "../../model/task-volumes.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import { rememberedSlotsMax } from "./limits.ts";
import { byAge, type Slot } from "./slots.ts";

/** Returns where the data for the slot's next task is, or null if the task has no local data yet. */
export function dataLocation(service: Service, slot: number, view: View): DataLocation | null {
  const wanted = slot === 0 ? [] : localVolumes(service.spec.task.container);
  if (wanted.length === 0) return null;
  const tasks = [...view.table("tasks").by("slot", `${service.id}/${slot}`)].sort(byAge);
  const found = lastLocation(tasks, view) ?? service.dataLocations?.[slot];
  const volumes = found?.volumes.filter((name) => wanted.includes(name)) ?? [];
  return found === undefined || volumes.length === 0 ? null : { ...found, volumes };
}

/**
 * Returns the write that keeps the data locations of slots that are scaled away, because their
 * task rows are deleted. Returns null if the service already has them.
 */
export function keepDataLocations(
  service: Service,
  removed: readonly Slot[],
  view: View,
): Action | null {
  const found = removed.flatMap(({ number, tasks }): [number, DataLocation][] => {
    const isNew = number <= rememberedSlotsMax && tasks.some(({ desired }) => desired !== "remove");
    const location = isNew ? dataLocation(service, number, view) : null;
    const known = service.dataLocations?.[number];
    const isKnown =
      known?.nodeId === location?.nodeId && known?.volumes.join() === location?.volumes.join();
    return location === null || isKnown ? [] : [[number, location]];
  });
  if (found.length === 0) return null;
  const dataLocations = { ...service.dataLocations, ...Object.fromEntries(found) };
  return updateRow("services", service, { dataLocations });
}

function lastLocation(oldestFirst: readonly Task[], view: View): DataLocation | undefined {
  for (const task of oldestFirst.toReversed()) {
    if (task.stopReason === "original-returned") continue;
    const { state, exitCode } = task.status;
    const hasRun = task.runningAt != null || state === "running" || state === "complete";
    // A task that never became healthy may have written data, but it does not outweigh older data.
    if (!hasRun && task.data !== undefined) return task.data;
    if (task.nodeId === null || !(hasRun || state === "starting" || exitCode !== null)) continue;
    const nodeName = view.table("nodes").get(task.nodeId)?.description?.hostname ?? task.nodeId;
    return { nodeId: task.nodeId, nodeName, volumes: localVolumes(task.spec.container) };
  }
  return undefined;
}
