/** The rights of nodes, derived from the node rows and the cluster row. */

import type { View } from "../store/types.ts";
import { lastRemovedMax, type NodeRights, type RightsSummary } from "../wire/node-rights.ts";
import { findCluster } from "./common/lookup.ts";

/**
 * Returns a node's rights. It has a manager's rights from when it gets a Raft ID until Raft has
 * removed it.
 */
export function getNodeRights(view: View, nodeId: string): NodeRights {
  const node = view.table("nodes").get(nodeId);
  if (node === undefined) return "none";
  return node.manager === null ? "worker" : "manager";
}

export function summarizeRights(view: View): RightsSummary {
  const removed = findCluster(view)?.removedNodes ?? [];
  return {
    managerIds: [...view.table("nodes").by("manager", "yes")].map(({ id }) => id).sort(),
    removedCount: removed.length,
    lastRemoved: removed.slice(-lastRemovedMax),
  };
}
