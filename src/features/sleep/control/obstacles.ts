/** Decides whether a service that has had no client for its idle time may go to sleep. */

import { findDiskHold } from "../../../manager/common/disk-hold.ts";
import { publishesIngress } from "../../../model/endpoint.ts";
import { featureLevels, isBelowLevel } from "../../../model/feature-level.ts";
import { mayStillRoute, type Node } from "../../../model/node.ts";
import type { Service } from "../../../model/service.ts";
import type { Task } from "../../../model/task.ts";
import { isBefore, isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import { downNodeMsMax, idleCoresMax } from "../model/limits.ts";
import { findWaitingDependent } from "./dependencies.ts";

/** What the leader knows beside the rows. */
export interface SleepFacts {
  hasSession(nodeId: string): boolean;
  /** Returns the cores that the task has recently used, or null if that is unknown. */
  getCpu(task: Task): number | null;
}

export type SleepCheck =
  /** `reason` completes the sentence "It stays awake, because ...". */
  | { readonly kind: "blocked"; readonly reason: string }
  /** All of these nodes must confirm the sleep. */
  | { readonly kind: "ready"; readonly nodeIds: ReadonlySet<string> };

export function checkSleep(service: Service, view: View, facts: SleepFacts): SleepCheck {
  const reason = findUnfinishedWork(service, view) ?? findBusyTask(service, view, facts);
  if (reason !== null) return { kind: "blocked", reason };
  const nodes = listRoutingNodes(service, view);
  for (const node of nodes) {
    const obstacle = findNodeObstacle(node, facts);
    if (obstacle !== null) return { kind: "blocked", reason: `${describeNode(node)} ${obstacle}` };
  }
  return { kind: "ready", nodeIds: new Set(nodes.map(({ id }) => id)) };
}

/** A service that is in trouble stays awake, so that its verdict and its alerts remain. */
export function findUnfinishedWork(service: Service, view: View): string | null {
  const state = service.updateStatus?.state ?? "completed";
  if (!state.endsWith("completed") || service.canary != null) return "its update has not ended";
  const tasks = listLiveTasks(service, view);
  const isServing = ({ status }: Task) => status.state === "running" && status.isUnready !== true;
  if (tasks.length === 0 || !tasks.every(isServing)) return "not all of its tasks are running";
  if (findDiskHold(service) !== null) return "it has filled a disk, and might not wake";
  const dependent = findWaitingDependent(service, view);
  if (dependent !== null) return `service ${dependent.spec.name} depends on it, and waits to start`;
  const isCopied = tasks
    .flatMap((task) => task.volumes ?? [])
    .flatMap(({ name }) => [...view.table("volumes").by("name", name)])
    .some(({ transfer, backup }) => transfer !== null || backup?.job != null);
  return isCopied ? "its volume is being moved or backed up" : null;
}

export function describeNode({ id, description }: Pick<Node, "id" | "description">): string {
  return `node ${description?.hostname ?? id}`;
}

function findBusyTask(service: Service, view: View, facts: SleepFacts): string | null {
  for (const task of listLiveTasks(service, view)) {
    const cores = facts.getCpu(task);
    if (cores === null) return `the CPU usage of task ${task.slot} is not known`;
    if (cores > idleCoresMax) {
      return `task ${task.slot} uses ${cores.toFixed(2)} CPU cores, which is more than ${idleCoresMax}`;
    }
  }
  return null;
}

function findNodeObstacle(node: Node, facts: SleepFacts): string | null {
  if (isBelowLevel(node, featureLevels.scaling)) {
    return "runs an earlier release, which cannot wake a service";
  }
  return facts.hasSession(node.id) ? null : "is not connected, and may have clients";
}

/** Returns the nodes from which a client can reach the service. */
function listRoutingNodes({ spec, endpoint }: Service, view: View): readonly Node[] {
  const nodes = view.table("nodes");
  const mayRoute = (node: Node) => mayStillRoute(node, downNodeMsMax);
  if (publishesIngress(spec)) return [...nodes.all()].filter(mayRoute);
  const nodeIds = new Set<string>();
  for (const { networkId } of endpoint?.virtualAddresses ?? []) {
    for (const { nodeId, status } of view.table("tasks").by("network", networkId)) {
      const isOnNode = !isBefore(status.state, "assigned") && !isTerminal(status.state);
      if (nodeId !== null && isOnNode) nodeIds.add(nodeId);
    }
  }
  return [...nodeIds].flatMap((id) => nodes.get(id) ?? []).filter(mayRoute);
}

function listLiveTasks({ id }: Service, view: View): readonly Task[] {
  return [...view.table("tasks").by("service", id)].filter(({ desired }) => !isTerminal(desired));
}
