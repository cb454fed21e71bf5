/**
 * Recovers a cluster with a single manager after the others are lost, based on that manager's
 * store.
 */
import { getHost } from "../../lib/host-port.ts";
import { type Node, withoutManager } from "../../model/node.ts";
import { insertRow, updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../store/types.ts";
import { requireCluster } from "../common/lookup.ts";
import { nodeRow } from "./swarm.ts";

export interface SurvivingManager {
  readonly nodeId: string;
  readonly raftId: string;
  /** The `host:port` at which the manager is reachable after the recovery. */
  readonly clusterAddress: string;
}

/** Returns the nodes other than `nodeId` that are managers or are being promoted. */
export function otherManagers(view: View, nodeId: string): readonly Node[] {
  return [...view.table("nodes").all()].filter(
    (node) => node.id !== nodeId && (node.manager !== null || node.spec.role === "manager"),
  );
}

/**
 * Returns the actions that make `survivor` the sole manager and demote all others. A demoted node
 * that returns becomes a worker automatically and keeps its labels.
 */
export function makeSoleManager(view: View, survivor: SurvivingManager): ActionGroup {
  const cluster = requireCluster(view);
  const removedNodes = cluster.removedNodes.filter((id) => id !== survivor.nodeId);
  return [
    updateRow("clusters", cluster, { removedNodes, recoveryId: survivor.raftId }),
    writeManagerRow(view, survivor),
    ...otherManagers(view, survivor.nodeId).map((node) =>
      updateRow("nodes", node, {
        spec: { ...node.spec, role: "worker" },
        ...withoutManager(node),
        changedVersion: node.meta.version,
      }),
    ),
  ];
}

function writeManagerRow(view: View, { nodeId, raftId, clusterAddress }: SurvivingManager): Action {
  const address = getHost(clusterAddress);
  const manager = { raftId, address: clusterAddress };
  const node = view.table("nodes").get(nodeId);
  if (node === undefined) {
    const joining = { id: nodeId, role: "manager", availability: "active" } as const;
    return insertRow("nodes", nodeRow({ ...joining, address, clusterAddress, raftId }, view.index));
  }
  const needsPromotion = node.spec.role === "worker";
  return updateRow("nodes", node, {
    address,
    clusterAddress,
    manager,
    role: "manager",
    ...(needsPromotion && {
      spec: { ...node.spec, role: "manager" },
      changedVersion: node.meta.version,
    }),
  });
}
