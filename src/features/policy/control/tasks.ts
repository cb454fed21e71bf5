/** Finds the network policy of tasks. It follows the labels that their service has now. */

import { withOneOffTasks } from "../../../manager/common/all-tasks.ts";
import { getTaskLabels } from "../../../manager/common/lookup.ts";
import type { SessionPart } from "../../../manager/dispatcher/session-part.ts";
import { isBelowLevel } from "../../../model/feature-level.ts";
import { shoalLabels } from "../../../model/labels.ts";
import type { Node } from "../../../model/node.ts";
import type { Task } from "../../../model/task.ts";
import { isBefore, isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import { hasAllowFrom, hasStackPolicy } from "../model/network-policy.ts";

/** Returns true if the task has been assigned to a node and has not ended. */
function isOnNode({ status: { state } }: Task): boolean {
  return !isBefore(state, "assigned") && !isTerminal(state);
}

/**
 * Returns the task as the scheduler must see it, which is with the label `shoal.allow-from` exactly
 * if a policy protects it. The service's label may have changed since the task was created.
 */
export function withCurrentPolicy(view: View, task: Task): Task {
  const isOnStackNetwork = task.spec.networks.some(({ target }) => {
    const network = view.table("networks").get(target);
    return network !== undefined && hasStackPolicy(network);
  });
  const hasLabel = isOnStackNetwork || hasAllowFrom(getTaskLabels(view, task));
  if (hasLabel === hasAllowFrom(task.serviceLabels)) return task;
  const { key, spellings } = shoalLabels.allowFrom;
  const others = Object.entries(task.serviceLabels).filter(([name]) => !spellings.includes(name));
  return { ...task, serviceLabels: Object.fromEntries(hasLabel ? [...others, [key, ""]] : others) };
}

/** Returns a node that runs a task of the service, but whose release cannot enforce a policy. */
export function findOutdatedNode(
  view: View,
  serviceId: string,
  level: number = shoalLabels.allowFrom.nodeLevel ?? 0,
): Node | undefined {
  for (const task of view.table("tasks").by("service", serviceId)) {
    const node = isOnNode(task) ? view.table("nodes").get(task.nodeId ?? "") : undefined;
    if (node === undefined || node.state === "down") continue;
    if (isBelowLevel(node, level)) return node;
  }
  return undefined;
}

/**
 * Returns a function that lists the nodes that filter connections on a task's networks. These nodes
 * must know the task's address before it starts. The function is valid only for this view.
 */
export function createEnforcingNodeFinder(view: View): (task: Task) => readonly string[] {
  const nodesByNetwork = new Map<string, readonly string[]>();
  return ({ attachments }) =>
    attachments.flatMap(({ networkId }) => {
      const nodeIds = nodesByNetwork.get(networkId) ?? listEnforcingNodes(view, networkId);
      nodesByNetwork.set(networkId, nodeIds);
      return nodeIds;
    });
}

function listEnforcingNodes(view: View, networkId: string): readonly string[] {
  const network = view.table("networks").get(networkId);
  if (network === undefined || network.spec.ingress) return [];
  const isStackNetwork = hasStackPolicy(network);
  const nodeIds = new Set<string>();
  for (const service of view.table("services").by("network", networkId)) {
    if (!isStackNetwork && !hasAllowFrom(service.spec.labels)) continue;
    for (const task of withOneOffTasks(view, service.id)) {
      // A task that must stop receives no new clients, and its node may be silent.
      if (task.nodeId !== null && isOnNode(task) && !isTerminal(task.desired)) {
        nodeIds.add(task.nodeId);
      }
    }
  }
  return [...nodeIds].filter((id) => view.table("nodes").get(id)?.state !== "down");
}

/** Delays the start of a task until the policies on its networks know its address. */
export class PolicyHolds implements SessionPart {
  holdStarts(view: View): (task: Task) => readonly string[] {
    return createEnforcingNodeFinder(view);
  }
}
