/** Finds the managed volumes of a task, and whether they hold it on its node or make it stop. */

import { listOldCopies } from "../../features/volumes/model/copies.ts";
import { isClosed, type ManagedVolume } from "../../features/volumes/model/managed-volume.ts";
import type { TemplateTask } from "../../model/expand.ts";
import type { Service } from "../../model/service.ts";
import type { Mount, Task, VolumeBinding } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { isPerSlot, localVolumes } from "../../model/task-volumes.ts";
import { mountedVolumes, type VolumeDeclaration } from "../../model/volume-declarations.ts";
import type { View } from "../../store/types.ts";

const noVolumes: readonly ManagedVolume[] = [];

export function findVolume(view: View, name: string): ManagedVolume | undefined {
  for (const volume of view.table("volumes").by("name", name)) return volume;
  return undefined;
}

/**
 * Returns the managed volumes that a task mounts. A global task mounts one only on the node that
 * has it. On other nodes, the name refers to an ordinary local volume.
 */
export function taskVolumes(task: Task, view: View): readonly ManagedVolume[] {
  if (task.spec.container.mounts.length === 0 || view.table("volumes").size === 0) return noVolumes;
  const names = new Set(mountedVolumes(task.spec.container, task).map(({ name }) => name));
  return [...names]
    .flatMap((name) => findVolume(view, name) ?? [])
    .filter(
      ({ name, nodeId }) =>
        task.slot > 0 || nodeId === task.nodeId || task.volumes?.some((use) => use.name === name),
    );
}

/**
 * Returns true if an assigned task must stop because one of its volumes is being transferred, or
 * because the task uses a copy that is no longer valid.
 */
export function mustReleaseVolume(task: Task, view: View): boolean {
  if (task.spec.container.mounts.length === 0 || !isOnNode(task)) return false;
  const isStale = ({ name, copyId }: VolumeBinding) => {
    const volume = findVolume(view, name);
    // If the row was removed, or created again, a running task still has the same data.
    const isSameData = (volume?.generation ?? 1) === 1 && task.status.state === "running";
    return volume?.copyId !== copyId && !isSameData;
  };
  if (task.volumes?.some(isStale) === true) return true;
  return taskVolumes(task, view).some((volume) =>
    volume.nodeId === task.nodeId
      ? isClosed(volume)
      : // A task that started before the volume was managed has no binding.
        listOldCopies(volume).some(({ nodeId }) => nodeId === task.nodeId),
  );
}

/** Returns true if the task has to stay on its node, because a managed volume is there. */
export function isHeldByVolume(task: Task, view: View): boolean {
  return task.slot > 0 && taskVolumes(task, view).some(({ nodeId }) => nodeId === task.nodeId);
}

export function isOnNode({ status: { state } }: Task): boolean {
  return !isBefore(state, "assigned") && !isTerminal(state);
}

/** Returns the node to which the managed volumes of a slot tie its next task, or null. */
export function findVolumeNodeId(service: Service, slot: number, view: View): string | null {
  if (slot === 0 || view.table("volumes").size === 0) return null;
  const mounted = mountedVolumes(service.spec.task.container, templateTask(service, slot));
  return mounted.flatMap(({ name }) => findVolume(view, name)?.nodeId ?? [])[0] ?? null;
}

/** Returns the sources of a slot's local volumes whose location no row records. */
export function unmanagedVolumes(service: Service, slot: number, view: View): readonly string[] {
  const { container } = service.spec.task;
  if (view.table("volumes").size === 0) return localVolumes(container);
  const isManaged = (mount: Mount) =>
    mountedVolumes({ mounts: [mount] }, templateTask(service, slot)).some(
      ({ name }) => findVolume(view, name) !== undefined,
    );
  return localVolumes({ mounts: container.mounts.filter((mount) => !isManaged(mount)) });
}

/** Returns the values for the templates of a slot that may have no task yet. */
export function templateTask({ id, spec, job }: Service, slot: number): TemplateTask {
  return {
    id: "",
    serviceId: id,
    serviceName: spec.name,
    serviceLabels: spec.labels,
    slot,
    nodeId: null,
    ...(job !== undefined && { jobIteration: job.iteration }),
  };
}

/** Returns the named local volumes that the current spec of a service mounts, for all of its slots. */
export function serviceVolumes(service: Service, view: View): readonly VolumeDeclaration[] {
  const { container } = service.spec.task;
  const sources = localVolumes(container);
  if (sources.length === 0) return [];
  const slots = new Set(sources.some(isPerSlot) ? liveSlots(service, view) : [1]);
  const declarations = [...slots].flatMap((slot) =>
    mountedVolumes(container, templateTask(service, slot)),
  );
  // If a volume is mounted twice, the mount that has labels takes precedence.
  const byLabelCount = declarations.toSorted(
    (a, b) => Object.keys(a.labels).length - Object.keys(b.labels).length,
  );
  return [...new Map(byLabelCount.map((item) => [item.name, item])).values()];
}

/** Returns the services that mount a volume of this name. */
export function servicesUsing(name: string, view: View): readonly Service[] {
  return [...view.table("services").by("mounts-volumes", "yes")].filter((service) =>
    serviceVolumes(service, view).some((volume) => volume.name === name),
  );
}

function liveSlots(service: Service, view: View): readonly number[] {
  return [...view.table("tasks").by("service", service.id)]
    .filter(({ slot, desired }) => slot > 0 && !isTerminal(desired))
    .map(({ slot }) => slot);
}
