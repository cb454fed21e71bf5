/** Adds what managed volumes mean for a task to verdicts and explanations. */

import { command, type Message, say, withCode } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { findVolume, taskVolumes } from "../../../manager/common/task-volumes.ts";
import type { Verdict, VerdictContext } from "../../../manager/hooks.ts";
import type { Service } from "../../../model/service.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import { followsTasks } from "../../../model/volume-declarations.ts";
import type { View } from "../../../store/types.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";
import { serviceVolumes } from "./lookup.ts";
import { findSilentNodes } from "./node-lists.ts";
import { displayState, unavailableReason, volumeNoticeText } from "./status.ts";
import { chooseTarget, findGroup, findVolumeUsers, sourceProblem } from "./targets.ts";

const recoveryStep =
  "Recover the volume with one of the commands in the reason. The one with the newest data gives up the fewest writes.";

export function refineVerdict(
  verdict: Verdict,
  { service, blocked, view, now }: VerdictContext,
): Verdict {
  if (blocked !== null) return { ...verdict, ...explainVolumeWait(blocked, view, now) };
  // Most waits are tolerated for some seconds, but this one does not end by itself.
  if (verdict.state !== "restarting" || view.table("volumes").size === 0) return verdict;
  for (const { name } of serviceVolumes(service, view)) {
    const volume = findVolume(view, name);
    if (volume === undefined || !awaitsItsNode(volume, view)) continue;
    return {
      ...verdict,
      state: "waiting",
      error: describeUnavailable(volume, view),
      advice: describeReturn(volume),
    };
  }
  return verdict;
}

function describeUnavailable(volume: ManagedVolume, view: View): Message | null {
  const reason = unavailableReason(volume, view);
  return reason && withCode("volume-unavailable", reason);
}

function describeReturn({ nodeName: holder }: ManagedVolume): string {
  return `Start or reconnect ${holder}. The task then continues there with the newest data.`;
}

/** Returns the parts of a verdict that the volumes of a waiting task make more specific. */
function explainVolumeWait(
  task: Task,
  view: View,
  now: InstantMs,
): Pick<Verdict, "error" | "advice"> {
  const volumes = taskVolumes(task, view);
  // A node reports only that a task's volume is not there. The managers know how to recover it.
  for (const volume of volumes) {
    const error = isLost(volume, view) ? describeUnavailable(volume, view) : null;
    if (error !== null) return { error, advice: recoveryStep };
    const [silent, other] =
      volume.state === "locating" && volume.transfer === null ? findSilentNodes(volume, view) : [];
    if (silent === undefined) continue;
    const others = other === undefined ? "" : " and the other nodes that are down";
    const advice = `Start or reconnect ${nodeName(view, silent.id)}${others}, and no write is lost. Otherwise, use one of the commands in the reason.`;
    return { error: describeUnavailable(volume, view), advice };
  }
  const placed = volumes.find(({ nodeId }) => nodeId !== null);
  if (placed === undefined) return {};
  if (awaitsItsNode(placed, view)) {
    const error = describeUnavailable(placed, view);
    return { ...(error && { error }), advice: describeReturn(placed) };
  }
  const isNodeUnsuitable = task.status.reason?.kind === "volume-node-unsuitable";
  if (!isNodeUnsuitable || !canMove(placed, view, now)) return {};
  return {
    advice: say`Run ${command("volume move", placed.name)} to move the volume to a node that can run the task.`,
  };
}

function isLost(volume: ManagedVolume, view: View): boolean {
  const hasLeft = view.table("nodes").get(volume.nodeId ?? "")?.silence?.hasLeft === true;
  return (
    volume.transfer === null &&
    (hasLeft || ["lost", "missing", "ambiguous"].includes(displayState(volume, view)))
  );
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
  return volumes.flatMap((volume) => volumeNoticeText(volume, view)?.split("; ") ?? []);
}

export function adviseOnBlockedNode(
  nodeId: string,
  { service, view, now }: VerdictContext,
): Message | null {
  const node = nodeName(view, nodeId);
  const held = serviceVolumes(service, view)
    .flatMap(({ name }) => findVolume(view, name) ?? [])
    .filter((volume) => volume.nodeId === nodeId);
  const [first] = held;
  if (first === undefined) return null;
  const moving = held.find(({ transfer }) => transfer !== null);
  if (moving?.transfer != null) {
    return `Volume ${moving.name} is being transferred to ${nodeName(view, moving.transfer.nodeId)}, and the task then continues there.`;
  }
  if (sourceProblem(first, view) !== null) {
    return `No volume can leave a read-only disk. Ask an admin to repair the disk, or to power ${node} off, after which this explanation lists the commands that recover volume ${first.name}.`;
  }
  const isDrained = view.table("nodes").get(nodeId)?.spec.availability === "drain";
  return !isDrained && movesWithDrain(service, nodeId, view, now)
    ? say`To continue on another node with the data, ask an admin to run ${command("node drain", node, { flags: ["--wait"] })}.`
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
