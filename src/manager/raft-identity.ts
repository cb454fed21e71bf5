/**
 * Uses the node rows to check that the holder of a manager's certificate is the Raft peer that it
 * claims to be.
 */
import type { PeerId } from "../raft/types.ts";
import type { View } from "../store/types.ts";

/**
 * Returns the reason why node `nodeId` may not connect as the Raft peer `peer`, or null if it may.
 *
 * A Raft ID belongs to one node forever, so even a stale row that assigns it to another node is
 * conclusive. Other row data may be outdated, and a lagging manager must still accept a leader that
 * was promoted since. A node whose row has no Raft ID or a different one is therefore rejected only
 * while this manager has a leader (`hasLeader`). The leader keeps the rows up to date, and a newly
 * promoted node redials until they are.
 */
export function peerRejectionReason(
  view: View,
  hasLeader: boolean,
  nodeId: string,
  peer: PeerId,
): string | null {
  const nodes = view.table("nodes");
  for (const node of nodes.by("manager", "yes")) {
    if (node.manager?.raftId !== peer) continue;
    return node.id === nodeId
      ? null
      : `raft peer ${peer} is node ${node.id}, but the certificate belongs to node ${nodeId}`;
  }
  const row = nodes.get(nodeId);
  if (row === undefined || !hasLeader) return null;
  return row.manager === null
    ? `node ${nodeId} is not a manager`
    : `node ${nodeId} is raft peer ${row.manager.raftId}, not ${peer}`;
}
