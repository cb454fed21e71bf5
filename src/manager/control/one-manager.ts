/** A cluster that goes on with one manager, because the others are lost: pure, from the rows that this one has. */
import { type Node, withoutManager } from "../../model/node.ts";
import { insertRow, updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../store/types.ts";
import { nodeRow, theCluster } from "./swarm.ts";

export interface OnlyManager {
  readonly nodeId: string;
  readonly raftId: string;
  /** `host:port` where it is reached from now on. */
  readonly clusterAddress: string;
}

/** The nodes that are managers, or are to become some, besides `nodeId`. */
export function otherManagers(view: View, nodeId: string): readonly Node[] {
  return [...view.table("nodes").all()].filter(
    (node) => node.id !== nodeId && (node.manager !== null || node.spec.role === "manager"),
  );
}

/**
 * The write that makes `only` the one manager. The others are workers from then on: one that comes back takes up that
 * role by itself and keeps its labels.
 */
export function withOneManager(view: View, only: OnlyManager): ActionGroup {
  const cluster = theCluster(view);
  const removedNodes = cluster.removedNodes.filter((id) => id !== only.nodeId);
  return [
    updateRow("clusters", cluster, { removedNodes }),
    ownRow(view, only),
    ...otherManagers(view, only.nodeId).map((node) =>
      updateRow("nodes", node, {
        spec: { ...node.spec, role: "worker" },
        ...withoutManager(node),
        changedVersion: node.meta.version,
      }),
    ),
  ];
}

function ownRow(view: View, { nodeId, raftId, clusterAddress }: OnlyManager): Action {
  const address = clusterAddress.replace(/:\d+$/, "");
  const manager = { raftId, address: clusterAddress };
  const node = view.table("nodes").get(nodeId);
  if (node === undefined) {
    const joining = { id: nodeId, role: "manager", availability: "active" } as const;
    return insertRow("nodes", nodeRow({ ...joining, address, clusterAddress, raftId }, view.index));
  }
  const isNew = node.spec.role === "worker";
  return updateRow("nodes", node, {
    address,
    clusterAddress,
    manager,
    role: "manager",
    ...(isNew && {
      spec: { ...node.spec, role: "manager" },
      changedVersion: node.meta.version,
    }),
  });
}
