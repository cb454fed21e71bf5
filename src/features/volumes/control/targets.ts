/** Finds the volumes that must move together, and the nodes that can take them with their tasks. */

import type { InstantMs } from "../../../lib/clock.ts";
import { withOneOffTasks } from "../../../manager/common/all-tasks.ts";
import { meetsConstraints } from "../../../manager/common/constraints.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { nodeViews } from "../../../manager/common/node-views.ts";
import { taskVolumes } from "../../../manager/common/task-volumes.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import { ofService } from "../../../model/mentions.ts";
import type { Node } from "../../../model/node.ts";
import { conditionsOf, isBlocked, listKinds } from "../../../model/node-conditions.ts";
import type { Service } from "../../../model/service.ts";
import { isAsleep } from "../../../model/sleep.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import { isPerSlot, localVolumes } from "../../../model/task-volumes.ts";
import { createCandidate } from "../../../scheduler/candidate.ts";
import { explainNodes } from "../../../scheduler/explain.ts";
import { findMissingSupport } from "../../../scheduler/filters.ts";
import { buildNodeView } from "../../../scheduler/node-view.ts";
import { schedule } from "../../../scheduler/place.ts";
import { serviceRequirements } from "../../../scheduler/task-requirements.ts";
import type { View } from "../../../store/types.ts";
import { activationOf, type ManagedVolume } from "../model/managed-volume.ts";
import { serviceVolumes } from "./lookup.ts";

/** The volumes of one node that tasks link to each other, and those tasks with their current spec. */
export interface VolumeGroup {
  readonly volumes: readonly ManagedVolume[];
  readonly tasks: readonly Task[];
}

/** The live tasks of each managed volume, by volume ID. Global tasks are left out, because they do not move. */
export type VolumeUsers = ReadonlyMap<string, readonly Task[]>;

export function findVolumeUsers(view: View): VolumeUsers {
  const users = new Map<string, Task[]>();
  for (const service of view.table("services").by("mounts-volumes", "yes")) {
    if (service.spec.mode.kind === "global" || service.spec.mode.kind === "global-job") continue;
    for (const task of withOneOffTasks(view, service.id)) {
      if (isTerminal(task.desired) || isTerminal(task.status.state)) continue;
      // A release step may be the only task that says where the volume is needed.
      if (task.oneOff !== undefined && task.oneOff.kind !== "step") continue;
      for (const { id } of taskVolumes(task, view)) {
        if (users.get(id)?.push(task) === undefined) users.set(id, [task]);
      }
    }
  }
  return users;
}

export function findGroup(first: ManagedVolume, users: VolumeUsers, view: View): VolumeGroup {
  const volumes = new Set([first]);
  const tasks = new Map<string, Task>();
  for (const volume of volumes) {
    for (const task of users.get(volume.id) ?? []) {
      // A slot can have two live tasks during an update, but only one of them is replaced.
      tasks.set(`${task.serviceId}/${task.slot}`, withCurrentSpec(task, view));
      for (const other of taskVolumes(task, view)) {
        if (other.nodeId === first.nodeId) volumes.add(other);
      }
    }
  }
  return { volumes: [...volumes], tasks: [...tasks.values()] };
}

/** Returns the reason why a node cannot receive a copy, or null. */
export function nodeProblem(node: Node | undefined): string | null {
  if (node === undefined) return "the node was removed from the swarm";
  if (node.state !== "ready") return `the node is ${node.state}`;
  if (node.spec.availability !== "active") {
    return `the availability of the node is ${node.spec.availability}`;
  }
  if (isBlocked(node)) return `the node has the condition ${listKinds(conditionsOf(node))}`;
  return hasLevel(node, featureLevels.storage) ? null : "the node runs an earlier release";
}

/** Returns the reason why a volume cannot leave its node, which has to seal its copy first, or null. */
export function sourceProblem(
  { nodeId, nodeName: holder }: ManagedVolume,
  view: View,
): string | null {
  const conditions = conditionsOf(view.table("nodes").get(nodeId ?? ""));
  if (!conditions.some(({ kind }) => kind === "read-only-disk")) return null;
  return `the disk of ${holder} is read-only, and a move has to write to it; repair the disk first, or power the node off and recover the volume`;
}

/** Returns the reason why a transfer cannot count on a node, or null. */
export function describeOutage(
  nodeId: string,
  areTasksStopped: boolean,
  view: View,
): string | null {
  const state = view.table("nodes").get(nodeId)?.state;
  if (state === undefined) return `node ${nodeId} was removed from the swarm`;
  // A daemon may restart while the data is copied, but stopped tasks do not wait for one.
  const hasFailed = state === "down" || (state === "disconnected" && areTasksStopped);
  return hasFailed ? `node ${nodeName(view, nodeId)} is ${state}` : null;
}

/** Returns the reason why the tasks of a group could not run on a node, or null. */
export function targetProblem(
  { volumes, tasks }: VolumeGroup,
  nodeId: string,
  view: View,
  now: InstantMs,
): string | null {
  const node = view.table("nodes").get(nodeId);
  const problem = nodeProblem(node);
  if (node === undefined || problem !== null) return problem;
  const idle = findIdleServices(volumes, nodeId, view);
  const excluding = idle.find(({ spec }) => !meetsConstraints(spec.task.placement, node));
  if (excluding !== undefined) {
    return `the node does not meet the constraints ${ofService(excluding.spec.name)}`;
  }
  for (const service of idle) {
    const requirements = serviceRequirements(service);
    const reason = findMissingSupport(
      requirements,
      createCandidate(buildNodeView(node, [], now), requirements),
    );
    if (reason !== null)
      return `the node cannot run the tasks ${ofService(service.spec.name)} (${reason})`;
  }
  // A task that is already on the node has its resources there.
  const arriving = tasks.filter((task) => task.nodeId !== nodeId);
  if (arriving.length === 0) return null;
  const findUnplaced = (placed: readonly Task[]) =>
    schedule(
      placed.map((task) => ({ ...task, nodeId })),
      nodeViews(view, now),
    ).unplaced;
  const expected = findExpectedTasks(volumes, nodeId, view);
  const unplaced = findUnplaced([...expected, ...arriving]);
  if (unplaced.length <= (expected.length === 0 ? 0 : findUnplaced(expected).length)) return null;
  const task =
    arriving.find(({ id }) => unplaced.some(({ taskId }) => taskId === id)) ?? arriving[0];
  const beside = expected.length === 0 ? "" : " beside the tasks of other moves";
  return `a task ${ofService(task?.serviceName ?? "")} does not fit there${beside} (${unplaced[0]?.error})`;
}

/** Returns the best node for a group among those that `isAllowed` accepts, or null. */
export function chooseTarget(
  group: VolumeGroup,
  isAllowed: (nodeId: string) => boolean,
  view: View,
  now: InstantMs,
): string | null {
  const views = nodeViews(view, now);
  const [task] = group.tasks;
  const ranked =
    task === undefined
      ? views.toSorted((a, b) => a.activeTasks - b.activeTasks).map(({ node }) => node.id)
      : explainNodes(task, views)
          .filter(({ fits }) => fits)
          .map(({ nodeId }) => nodeId);
  const holderId = group.volumes[0]?.nodeId;
  const isSuitable = (id: string) =>
    id !== holderId && isAllowed(id) && targetProblem(group, id, view, now) === null;
  // A node with a condition, such as a disk that is low on space, is the last choice.
  const isHealthy = (id: string) => conditionsOf(view.table("nodes").get(id)).length === 0;
  return (
    [...ranked.filter(isHealthy), ...ranked.filter((id) => !isHealthy(id))].find(isSuitable) ?? null
  );
}

/** Returns the services that sleep or have no replicas, and mount a volume that would have to move to the node. */
function findIdleServices(
  volumes: readonly ManagedVolume[],
  nodeId: string,
  view: View,
): readonly Service[] {
  const moving = volumes.filter((volume) => volume.nodeId !== nodeId);
  return [...view.table("services").by("mounts-volumes", "yes")].filter((service) => {
    const { mode, task } = service.spec;
    if (mode.kind !== "replicated" || (mode.replicas > 0 && !isAsleep(service))) return false;
    const names = serviceVolumes(service, view).map(({ name }) => name);
    // A service without replicas has no slots whose volumes could be named.
    const hasSlotVolumes = localVolumes(task.container).some(isPerSlot);
    return moving.some(
      ({ name, labelSource }) =>
        names.includes(name) || (hasSlotVolumes && labelSource?.serviceId === service.id),
    );
  });
}

/**
 * Returns the tasks that other transfers will bring to a node. A transfer that has begun yields only
 * to those that have stopped their tasks, so that two of them never fail because of each other.
 */
function findExpectedTasks(
  own: readonly ManagedVolume[],
  nodeId: string,
  view: View,
): readonly Task[] {
  const hasBegun = own.some(({ transfer }) => transfer !== null);
  const tasks = new Map<string, Task>();
  for (const volume of view.table("volumes").by("node", nodeId)) {
    const { transfer } = volume;
    const isIncoming = transfer?.nodeId === nodeId && !(hasBegun && transfer.phase === "copying");
    const arrival = isIncoming ? transfer : volume.nodeId === nodeId ? activationOf(volume) : null;
    if (arrival === null || own.some(({ id }) => id === volume.id)) continue;
    for (const task of arrival.serviceIds.flatMap((id) => [
      ...view.table("tasks").by("service", id),
    ])) {
      if (isTerminal(task.desired) || task.nodeId === nodeId) continue;
      if (!taskVolumes(task, view).includes(volume)) continue;
      tasks.set(`${task.serviceId}/${task.slot}`, withCurrentSpec(task, view));
    }
  }
  for (const task of hasBegun ? [] : findFollowingTasks(own, nodeId, view))
    tasks.set(`${task.serviceId}/${task.slot}`, task);
  return [...tasks.values()];
}

/** Returns the pending tasks that are about to follow their volume to a node, as after a move. */
function findFollowingTasks(
  own: readonly ManagedVolume[],
  nodeId: string,
  view: View,
): readonly Task[] {
  const tasks = view.table("tasks");
  const isUnused = ({ name }: ManagedVolume) =>
    ![...tasks.by("node", nodeId)].some(
      (task) => !isTerminal(task.status.state) && task.volumes?.some((one) => one.name === name),
    );
  const isAwaiting = (volume: ManagedVolume) =>
    volume.nodeId === nodeId && !own.some(({ id }) => id === volume.id) && isUnused(volume);
  return [...tasks.by("state", "pending")].filter(
    (task) => task.desired === "running" && taskVolumes(task, view).some(isAwaiting),
  );
}

/** Returns the task as its replacement would be created. */
function withCurrentSpec(task: Task, view: View): Task {
  const service = view.table("services").get(task.serviceId);
  if (service === undefined) return task;
  const { task: spec, labels: serviceLabels } = service.spec;
  // Without its bindings, the scheduler does not treat the task as tied to a node.
  const { volumes: _bindings, ...unbound } = task;
  return { ...unbound, spec, serviceLabels, specVersion: service.specVersion };
}
