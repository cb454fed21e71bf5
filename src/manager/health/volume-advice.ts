/** Explains the wait of a task for a managed volume. */

import { unavailableReason } from "../../features/volumes/control/status.ts";
import {
  chooseTarget,
  findGroup,
  findVolumeUsers,
  sourceProblem,
} from "../../features/volumes/control/targets.ts";
import type { ManagedVolume } from "../../features/volumes/model/managed-volume.ts";
import type { InstantMs } from "../../lib/clock.ts";
import type { ServiceHealth } from "../../model/service-health.ts";
import type { Task } from "../../model/task.ts";
import type { View } from "../../store/types.ts";
import { taskVolumes } from "../common/task-volumes.ts";

/** Returns the parts of a verdict that the volumes of a waiting task make more specific. */
export function explainVolumeWait(
  task: Task,
  view: View,
  now: InstantMs,
): Partial<Pick<ServiceHealth, "error" | "advice">> {
  const volumes = taskVolumes(task, view);
  // A node reports only that a task's volume is not there. The managers know how to recover it.
  for (const volume of volumes) {
    const error = volume.state === "missing" ? unavailableReason(volume, view) : null;
    if (error !== null) return { error };
  }
  const placed = volumes.find(({ nodeId }) => nodeId !== null);
  if (placed === undefined) return {};
  const isNodeUnsuitable = task.status.reason?.kind === "volume-node-unsuitable";
  if (!isNodeUnsuitable || !canMove(placed, view, now)) return {};
  return {
    advice: `Run "shoal volume move ${placed.name}" to move the volume to a node that can run the task.`,
  };
}

function canMove(volume: ManagedVolume, view: View, now: InstantMs): boolean {
  const group = findGroup(volume, findVolumeUsers(view), view);
  return (
    group.volumes.every(({ state, transfer }) => state === "ready" && transfer === null) &&
    sourceProblem(volume, view) === null &&
    chooseTarget(group, () => true, view, now) !== null
  );
}
