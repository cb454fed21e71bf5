/** Lets a service fail over whose only volumes are those of its image, and are empty. */

import type { Random } from "../../../lib/random.ts";
import { isOnNode, taskVolumes } from "../../../manager/common/task-volumes.ts";
import { isImageVolumeName } from "../../../model/image-volumes.ts";
import { isSticky } from "../../../model/placement-labels.ts";
import type { Task } from "../../../model/task.ts";
import { involvesBlockedNode } from "../../../model/task-reason.ts";
import { followsTasks } from "../../../model/volume-declarations.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";
import { withNewCopy } from "./switch.ts";

/**
 * Returns the action that makes the next task create the volume again, or null. If a task has written
 * since the node's last report, the node keeps that data as a kept copy when it returns.
 */
export function resetEmptyVolume(
  volume: ManagedVolume,
  users: readonly Task[],
  view: View,
  random: Random,
): Action | null {
  if (!isDispensable(volume)) return null;
  const waiting = users.filter(({ status }) => status.state === "pending");
  const isBlocked =
    waiting.some(({ status }) => involvesBlockedNode(status)) && !users.some(isOnNode);
  if (!isLost(volume, view) && !(isBlocked && volume.state === "ready")) return null;
  const canLeave = (task: Task) => {
    const service = view.table("services").get(task.serviceId);
    const isFree = (other: ManagedVolume) => other.nodeId === null || isDispensable(other);
    return (
      service !== undefined && !isSticky(service.spec) && taskVolumes(task, view).every(isFree)
    );
  };
  if (waiting.length === 0 || !waiting.every(canLeave)) return null;
  const copyId = random.id();
  const next = { nodeId: null, copyId, state: "unplaced", lineage: copyId } as const;
  const changes = { ...withNewCopy(volume, next, false, view), sizeBytes: null };
  return updateRow("volumes", volume, changes);
}

/** Returns true for a volume whose loss keeps no service from starting. */
export function isDispensable({ isEmpty, name, labels, backup }: ManagedVolume): boolean {
  return isEmpty === true && isImageVolumeName(name) && followsTasks(labels) && !backup?.last;
}

function isLost({ state, nodeId }: ManagedVolume, view: View): boolean {
  const nodeState = view.table("nodes").get(nodeId ?? "")?.state ?? "down";
  return state === "missing" || (state === "ready" && nodeState === "down");
}
