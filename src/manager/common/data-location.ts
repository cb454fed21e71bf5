/**
 * Finds the node that has the local volumes of a slot. Each task passes this location on to its
 * successor.
 */

import type { Service } from "../../model/service.ts";
import { compareCreation } from "../../model/stored.ts";
import { type DataLocation, isDiscarded, type Task } from "../../model/task.ts";
import { localVolumes } from "../../model/task-volumes.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import { rememberedSlotsMax } from "./limits.ts";
import type { Slot } from "./slots.ts";
import { unmanagedVolumes } from "./task-volumes.ts";

/**
 * Returns the location of the data for the slot's next task, or null if the slot has no local data
 * yet.
 */
export function dataLocation(service: Service, slot: number, view: View): DataLocation | null {
  const volumeNames = slot === 0 ? [] : unmanagedVolumes(service, slot, view);
  if (volumeNames.length === 0) return null;
  const tasks = [...view.table("tasks").by("slot", `${service.id}/${slot}`)].filter(
    (task) => !isDiscarded(task),
  );
  const candidates = [
    service.dataLocations?.[slot],
    ...tasks.map(({ data }) => data),
    ...tasks.filter(hasRun).map((task) => taskDataLocation(task, view)),
  ];
  // A task that never became healthy may have written data, but its location is used only if no
  // other is known.
  const location =
    newestLocation(candidates) ??
    newestLocation(tasks.filter(hasStarted).map((task) => taskDataLocation(task, view))) ??
    (slot === 1 ? findOneOffLocation(service, view) : undefined);
  const volumes = location?.volumes.filter((name) => volumeNames.includes(name)) ?? [];
  return location === undefined || volumes.length === 0 ? null : { ...location, volumes };
}

/**
 * Returns the slots whose data is on a selected node. The tasks of a global service all have the
 * slot 0, so it has one location at most.
 */
export function listDataLocations(
  service: Service,
  isSelected: (nodeId: string) => boolean,
  view: View,
): readonly (readonly [number, DataLocation])[] {
  if (localVolumes(service.spec.task.container).length === 0) return [];
  const tasks = [...view.table("tasks").by("service", service.id)];
  const saved = Object.keys(service.dataLocations ?? {}).map(Number);
  const findGlobal = () =>
    newestLocation(
      [
        service.dataLocations?.[0],
        ...tasks.filter(hasRun).map((task) => taskDataLocation(task, view)),
      ].filter((location) => location !== undefined && isSelected(location.nodeId)),
    );
  return [...new Set([...tasks.map(({ slot }) => slot), ...saved])].flatMap((slot) => {
    const location = slot === 0 ? findGlobal() : dataLocation(service, slot, view);
    return location != null && isSelected(location.nodeId) ? [[slot, location] as const] : [];
  });
}

/**
 * Returns the action that saves the data locations of slots whose task rows are about to be
 * removed, or null if they are already saved.
 */
export function saveDataLocations(
  service: Service,
  removed: readonly Slot[],
  view: View,
): Action | null {
  const unsaved = removed.flatMap(({ number }): [number, DataLocation][] => {
    const location = number <= rememberedSlotsMax ? dataLocation(service, number, view) : null;
    const savedLocation = service.dataLocations?.[number];
    return location === null || savedLocation?.writer.id === location.writer.id
      ? []
      : [[number, location]];
  });
  if (unsaved.length === 0) return null;
  const dataLocations = { ...service.dataLocations, ...Object.fromEntries(unsaved) };
  return updateRow("services", service, { dataLocations });
}

/** A release step may have filled the volumes before the service's first task exists. */
function findOneOffLocation({ id }: Service, view: View): DataLocation | undefined {
  const writers = [...view.table("tasks").by("one-off", id)].filter(
    (task) => hasRun(task) || hasStarted(task),
  );
  return newestLocation(writers.flatMap((task) => [task.data ?? taskDataLocation(task, view)]));
}

/** Returns the location with the newest writer. Ties go to the first. */
function newestLocation(
  locations: readonly (DataLocation | undefined)[],
): DataLocation | undefined {
  return locations.reduce(
    (best, next) =>
      best === undefined || (next !== undefined && compareCreation(next.writer, best.writer) > 0)
        ? next
        : best,
    undefined,
  );
}

export function hasRun({ runningAt, status: { state } }: Task): boolean {
  return runningAt != null || state === "running" || state === "complete";
}

function hasStarted({ status: { state, exitCode } }: Task): boolean {
  return state === "starting" || exitCode !== null;
}

function taskDataLocation({ id, meta, nodeId, spec }: Task, view: View): DataLocation | undefined {
  if (nodeId === null) return undefined;
  const nodeName = view.table("nodes").get(nodeId)?.description?.hostname ?? nodeId;
  return { nodeId, nodeName, volumes: localVolumes(spec.container), writer: { id, meta } };
}
