/** Sends each task to the node that has its managed volumes, or explains why it must wait. */

import type { Message } from "../../../lib/advice.ts";
import { meetsConstraints } from "../../../manager/common/constraints.ts";
import { hasLease } from "../../../manager/common/exclusive.ts";
import { managerBelowLevel } from "../../../manager/common/feature-levels.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { findVolume, isOnNode, taskVolumes } from "../../../manager/common/task-volumes.ts";
import type { PlacementPass } from "../../../manager/hooks.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import type { Task, VolumeBinding } from "../../../model/task.ts";
import { type TaskError, volumeNodeError } from "../../../model/task-reason.ts";
import { isPerSlot } from "../../../model/task-volumes.ts";
import {
  hasManagedLabel,
  mountedVolumes,
  readCopySource,
} from "../../../model/volume-declarations.ts";
import { checkRow, updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";
import { managedVolumesMax } from "./limits.ts";
import { createLinkLookup } from "./linked-volumes.ts";
import { describeActivation, unavailableReason } from "./status.ts";
import { nodeProblem } from "./targets.ts";

export type VolumePlacement =
  | { readonly kind: "wait"; readonly reason: Message }
  /** `task` has its bindings, and its node unless all of `volumes` are still unplaced. */
  | { readonly kind: "bind"; readonly task: Task; readonly volumes: readonly ManagedVolume[] };

export function createVolumePass(view: View): PlacementPass {
  const volumesByTask = new Map<string, readonly ManagedVolume[]>();
  const beingPlaced = new Set<ManagedVolume>();
  const findLinked = createLinkLookup(view);
  return {
    prepare(task) {
      const plan = planVolumePlacement(task, view);
      if (plan?.kind !== "bind") return plan?.reason ?? task;
      volumesByTask.set(task.id, plan.volumes);
      if (plan.task.nodeId !== null) return plan.task;
      const linked = findLinked(plan.volumes);
      // The initial copy of a linked volume decides the node.
      const copy = linked.find(({ labels, nodeId }) => nodeId === null && readCopySource(labels));
      const reason = copy && unavailableReason(copy, view);
      return reason ?? { ...plan.task, nodeId: findLinkedNode(task, linked, view) };
    },
    assign({ id }, nodeId) {
      const volumes = volumesByTask.get(id) ?? [];
      // Only the first task places a new volume. The others follow it in the next pass.
      if (volumes.some((volume) => beingPlaced.has(volume))) return null;
      if (volumes.some((volume) => volume.nodeId === null)) {
        for (const volume of findLinked(volumes))
          if (volume.nodeId === null) beingPlaced.add(volume);
      }
      const fields = volumes.length === 0 ? {} : { volumes: toBindings(volumes) };
      return { fields, actions: bindVolumes(volumes, nodeId, view) };
    },
    explain: ({ id }, cause) => withVolumeLocation(cause, volumesByTask.get(id) ?? []),
  };
}

/** Returns the node for a task's new volumes at which other services can mount them with their own. */
function findLinkedNode(task: Task, linked: readonly ManagedVolume[], view: View): string | null {
  const nodes = linked.flatMap(({ nodeId }) => view.table("nodes").get(nodeId ?? "") ?? []);
  const isSuitable = (node: Node) =>
    nodeProblem(node) === null && meetsConstraints(task.spec.placement, node);
  return nodes.find(isSuitable)?.id ?? null;
}

/** Returns null if the task has no managed volume. */
export function planVolumePlacement(task: Task, view: View): VolumePlacement | null {
  // A pull mounts only images, and must not wait for the volumes of its service.
  if (task.spec.container.mounts.length === 0 || task.oneOff?.kind === "pull") return null;
  const unregistered = findUnregisteredVolume(task, view);
  if (unregistered !== undefined) {
    return { kind: "wait", reason: unregisteredReason(unregistered, view) };
  }
  const volumes = taskVolumes(task, view);
  if (volumes.length === 0) return null;
  for (const volume of volumes) {
    const reason = unavailableReason(volume, view) ?? describeActivation(volume, view);
    if (reason !== null) return { kind: "wait", reason };
  }
  const stopping = volumes.find((volume) => isStoppingOnRemovedNode(volume, task, view));
  if (stopping !== undefined) {
    return {
      kind: "wait",
      reason: `waiting for a removed node to stop the task that writes to volume ${stopping.name}`,
    };
  }
  const [first, ...others] = volumes.filter(({ nodeId }) => nodeId !== null);
  const distant = others.find(({ nodeId }) => nodeId !== first?.nodeId);
  if (first !== undefined && distant !== undefined) {
    return {
      kind: "wait",
      reason:
        `volume ${first.name} is on ${first.nodeName}, but volume ${distant.name} is on ${distant.nodeName}; ` +
        `run "shoal volume move ${distant.name} ${first.nodeName}"`,
    };
  }
  const bound = { ...task, nodeId: first?.nodeId ?? task.nodeId, volumes: toBindings(volumes) };
  return { kind: "bind", task: bound, volumes };
}

/**
 * An adoption or a reset does not wait for the previous task, as a transfer does. A task with a
 * lease holds its slot by itself.
 */
function isStoppingOnRemovedNode(
  { generation }: ManagedVolume,
  { serviceId, slot }: Task,
  view: View,
): boolean {
  if (generation === 1) return false;
  return [...view.table("tasks").by("slot", `${serviceId}/${slot}`)].some(
    (task) => task.nodeRemovedAt !== undefined && isOnNode(task) && !hasLease(task),
  );
}

/**
 * Returns the actions that belong in the same group as the assignment of a task. They place its
 * unplaced volumes, and fail the group if a transfer has closed one of the others meanwhile.
 */
function bindVolumes(
  volumes: readonly ManagedVolume[],
  nodeId: string,
  view: View,
): readonly Action[] {
  return volumes.map((volume) =>
    volume.state === "unplaced"
      ? updateRow("volumes", volume, {
          state: "creating",
          nodeId,
          nodeName: nodeName(view, nodeId),
        })
      : checkRow("volumes", volume),
  );
}

function toBindings(volumes: readonly ManagedVolume[]): readonly VolumeBinding[] {
  return volumes.map(({ name, copyId }) => ({ name, copyId }));
}

/** Adds the location of the volumes to the scheduler's reason for not placing a task. */
function withVolumeLocation(cause: TaskError, volumes: readonly ManagedVolume[]): TaskError {
  const placed = volumes.find(({ nodeId }) => nodeId !== null);
  return placed === undefined ? cause : volumeNodeError(placed.name, placed.nodeName ?? "", cause);
}

/**
 * Returns a volume that the task's service declares but that has no row yet, or whose row would still
 * start empty. The service's spec is read as well, because a change of these labels does not replace
 * tasks.
 */
function findUnregisteredVolume(task: Task, view: View): string | undefined {
  const current = view.table("services").get(task.serviceId)?.spec.task ?? task.spec;
  // A one-off task has none of the volumes that each replica has for itself.
  const mounts = current.container.mounts.filter(
    ({ source }) => task.oneOff === undefined || !isPerSlot(source ?? ""),
  );
  return mountedVolumes({ mounts }, task).find(({ name, labels }) => {
    if (!hasManagedLabel(labels)) return false;
    const volume = findVolume(view, name);
    if (volume?.state !== "unplaced") return volume === undefined;
    return readCopySource(labels) !== null && readCopySource(volume.labels) === null;
  })?.name;
}

function unregisteredReason(name: string, view: View): string {
  const manager = managerBelowLevel(view, featureLevels.storage);
  if (manager !== undefined) {
    return `volume ${name} cannot be managed until manager ${nodeName(view, manager.id)} is upgraded`;
  }
  return view.table("volumes").size >= managedVolumesMax
    ? `volume ${name} cannot be managed, because the swarm has the maximum of ${managedVolumesMax} managed volumes; remove unused ones with "shoal volume forget"`
    : `looking for existing data of volume ${name} on all nodes`;
}
