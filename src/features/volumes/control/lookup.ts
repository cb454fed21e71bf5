/** Relates tasks and services to the managed volumes that they mount. */

import { failure } from "../../../lib/errors.ts";
import { meetsConstraints } from "../../../manager/common/constraints.ts";
import { findVolume, isOnNode, taskVolumes } from "../../../manager/common/task-volumes.ts";
import type { Node } from "../../../model/node.ts";
import type { Task } from "../../../model/task.ts";
import { followsTasks } from "../../../model/volume-declarations.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { listOldCopies } from "../model/copies.ts";
import type { ActivatingVolume, ManagedVolume } from "../model/managed-volume.ts";

export { servicesUsing, serviceVolumes } from "../../../manager/common/task-volumes.ts";

export function requireVolume(view: View, name: string): ManagedVolume {
  const volume = findVolume(view, name);
  if (volume !== undefined) return volume;
  throw failure(
    "not-found",
    `managed volume ${name} not found: a volume is managed if it has the label shoal.volume`,
  );
}

/**
 * Returns true if a running task's node no longer meets the constraints of its service, and its
 * volumes will follow it. The task keeps running until the move stops it, as it does on a drain.
 */
export function awaitsVolumeMove(task: Task, view: View): boolean {
  if (task.slot === 0 || task.status.state !== "running") return false;
  const volumes = taskVolumes(task, view);
  if (volumes.length === 0) return false;
  const spec = view.table("services").get(task.serviceId)?.spec.task;
  const node = view.table("nodes").get(task.nodeId ?? "");
  if (spec === undefined || node === undefined || meetsConstraints(spec.placement, node))
    return false;
  const nextVolumes = taskVolumes({ ...task, spec }, view);
  return volumes.every(
    (volume) =>
      volume.nodeId === node.id && followsTasks(volume.labels) && nextVolumes.includes(volume),
  );
}

/** Returns the tasks that are on the volume's node, mount the volume and have not ended. */
export function tasksOnVolume(volume: ManagedVolume, view: View): readonly Task[] {
  return [...view.table("tasks").by("node", volume.nodeId ?? "")].filter(
    (task) => isOnNode(task) && taskVolumes(task, view).includes(volume),
  );
}

/** Returns true if the copy that a transfer has replaced could become the valid one again. */
export function canGoBack({ activation, copies }: ActivatingVolume, view: View): boolean {
  const { previous } = activation;
  if (
    previous === null ||
    !listOldCopies({ copies }).some(({ copyId }) => copyId === previous.copyId)
  )
    return false;
  return view.table("nodes").get(previous.nodeId)?.state === "ready";
}

export function hostnameOf({ id, description }: Node): string {
  return description?.hostname ?? id;
}

/** Returns the stack that owns a volume. A row of an earlier release does not record it. */
export function getVolumeStack(view: View, volume: ManagedVolume): string | undefined {
  if (volume.stack !== undefined) return volume.stack || undefined;
  const source = view.table("services").get(volume.labelSource?.serviceId ?? "");
  const namedStack = /^([^_]+)_/.exec(volume.name)?.[1];
  return getStack(volume.labels) ?? (source ? getStack(source.spec.labels) : namedStack);
}
