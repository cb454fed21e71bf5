/** Advises what to do about a service that waits for a node with a condition. */

import { serviceVolumes } from "../../features/volumes/control/lookup.ts";
import {
  chooseTarget,
  findGroup,
  findVolumeUsers,
  sourceProblem,
} from "../../features/volumes/control/targets.ts";
import type { InstantMs } from "../../lib/clock.ts";
import {
  conditionsOf,
  isBlocked,
  listKinds,
  waitsForBlockedNode,
} from "../../model/node-conditions.ts";
import type { Service } from "../../model/service.ts";
import { followsTasks } from "../../model/volume-declarations.ts";
import type { View } from "../../store/types.ts";
import { nodeName } from "../common/lookup.ts";
import { findVolume, taskVolumes } from "../common/task-volumes.ts";
import type { TaskSurvey } from "./task-survey.ts";

/** The advice if the service does not wait for one particular node. */
const conditionAdvice =
  'The service continues by itself when the condition ends. An admin sees its cause in "docker info" on a manager.';

export function adviseOnCondition(
  service: Service,
  { blocked, awaitedNode }: TaskSurvey,
  view: View,
  now: InstantMs,
): string {
  const nodeId =
    blocked !== null && waitsForBlockedNode(blocked)
      ? (blocked.nodeId ?? taskVolumes(blocked, view)[0]?.nodeId ?? blocked.data?.nodeId)
      : awaitedNode?.id;
  const node = view.table("nodes").get(nodeId ?? "");
  if (node === undefined || !isBlocked(node)) return conditionAdvice;
  const name = nodeName(view, node.id);
  const advice = `Node ${name} has the condition ${listKinds(conditionsOf(node))}. ${conditionAdvice}`;
  const isInService = node.state === "ready" && node.spec.availability !== "drain";
  return isInService && movesWithDrain(service, node.id, view, now)
    ? `${advice} To continue on another node with the data, ask an admin to run "shoal node drain --wait ${name}".`
    : advice;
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
