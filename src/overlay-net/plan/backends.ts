/** The tasks to which a service's virtual address and published ports lead. */
import type { NetworkPeer } from "../../wire/session.ts";
import { groupBy } from "./group-by.ts";

/** The serving peers by service ID. Peers on suspect nodes are left out if the service has others. */
export function backendsByService(
  peers: readonly NetworkPeer[],
): ReadonlyMap<string, readonly NetworkPeer[]> {
  const serving = peers.filter((peer) => peer.named);
  const withOthers = new Set(serving.filter((peer) => !peer.suspect).map((peer) => peer.serviceId));
  return groupBy(
    serving.filter((peer) => !peer.suspect || !withOthers.has(peer.serviceId)),
    (peer) => peer.serviceId,
  );
}

/** Marks the peers that are on one of these nodes. */
export function markSuspects(
  peers: readonly NetworkPeer[],
  nodeIds: ReadonlySet<string>,
): readonly NetworkPeer[] {
  if (nodeIds.size === 0) return peers;
  return peers.map((peer) => (nodeIds.has(peer.nodeId) ? { ...peer, suspect: true } : peer));
}
