/** Selects the tasks that receive the traffic for a service's virtual IP and published ports. */
import type { NetworkPeer } from "../../wire/session.ts";
import { groupBy } from "./group-by.ts";

/**
 * Returns the serving peers by service ID. Peers on suspect nodes are omitted if the service has
 * other peers.
 */
export function backendsByService(
  peers: readonly NetworkPeer[],
): ReadonlyMap<string, readonly NetworkPeer[]> {
  const serving = peers.filter((peer) => peer.named);
  const servicesWithHealthyPeers = new Set(
    serving.filter((peer) => !peer.suspect).map((peer) => peer.serviceId),
  );
  return groupBy(
    serving.filter((peer) => !peer.suspect || !servicesWithHealthyPeers.has(peer.serviceId)),
    (peer) => peer.serviceId,
  );
}

/** Marks the peers on the nodes in `nodeIds` as suspect. */
export function markSuspects(
  peers: readonly NetworkPeer[],
  nodeIds: ReadonlySet<string>,
): readonly NetworkPeer[] {
  if (nodeIds.size === 0) return peers;
  return peers.map((peer) => (nodeIds.has(peer.nodeId) ? { ...peer, suspect: true } : peer));
}
