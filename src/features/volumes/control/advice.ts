/** Adds what managed volumes mean for a task to verdicts and explanations. */

import type { InstantMs } from "../../../lib/clock.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { findVolume, taskVolumes } from "../../../manager/common/task-volumes.ts";
import type { VerdictContext } from "../../../manager/hooks.ts";
import type { Service } from "../../../model/service.ts";
import type { ServiceHealth } from "../../../model/service-health.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import { followsTasks } from "../../../model/volume-declarations.ts";
import type { View } from "../../../store/types.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";
import { serviceVolumes } from "./lookup.ts";
import { unavailableReason, volumeNotice } from "./status.ts";
import { chooseTarget, findGroup, findVolumeUsers, sourceProblem } from "./targets.ts";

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
  if (awaitsItsNode(placed, view)) {
    const holder = nodeName(view, placed.nodeId ?? "");
    return {
      advice: `Start or reconnect ${holder}. The task then continues there with the newest data.`,
    };
  }
  const isNodeUnsuitable = task.status.reason?.kind === "volume-node-unsuitable";
  if (!isNodeUnsuitable || !canMove(placed, view, now)) return {};
  return {
    advice: `Run "shoal volume move ${placed.name}" to move the volume to a node that can run the task.`,
  };
}

/** Returns true if the valid copy is on a node that is down, and nothing is replacing it. */
function awaitsItsNode({ nodeId, state, transfer }: ManagedVolume, view: View): boolean {
  const node = nodeId === null ? undefined : view.table("nodes").get(nodeId);
  if (node?.state !== "down" || node.silence?.hasLeft === true) return false;
  return state === "ready" && transfer === null;
}

function canMove(volume: ManagedVolume, view: View, now: InstantMs): boolean {
  const group = findGroup(volume, findVolumeUsers(view), view);
  return (
    group.volumes.every(({ state, transfer }) => state === "ready" && transfer === null) &&
    sourceProblem(volume, view) === null &&
    chooseTarget(group, () => true, view, now) !== null
  );
}

export function listVolumeNotices(task: Task, view: View): readonly string[] {
  const volumes = isTerminal(task.desired) ? [] : taskVolumes(task, view);
  return volumes.flatMap((volume) => volumeNotice(volume, view)?.split("; ") ?? []);
}

export function adviseDrain(nodeId: string, { service, view, now }: VerdictContext): string | null {
  return movesWithDrain(service, nodeId, view, now)
    ? `To continue on another node with the data, ask an admin to run "shoal node drain --wait ${nodeName(view, nodeId)}".`
    : null;
}

/** Returns true if the service has volumes on the node, and a drain would move all of them. */
function movesWithDrain(service: Service, nodeId: string, view: View, now: InstantMs): boolean {
  const volumes = serviceVolumes(service, view).map(({ name }) => findVolume(view, name));
  // A drain would leave the data of an unmanaged volume behind.
  if (!volumes.every((volume) => volume !== undefined)) return false;
  const held = volumes.filter((volume) => volume.nodeId === nodeId);
  if (held.length === 0) return false;
  const users = findVolumeUsers(view);
  return held.every((volume) => {
    const group = findGroup(volume, users, view);
    return (
      group.tasks.length > 0 &&
      group.volumes.every(({ state, labels }) => state === "ready" && followsTasks(labels)) &&
      sourceProblem(volume, view) === null &&
      chooseTarget(group, () => true, view, now) !== null
    );
  });
}
