/** Selects the tasks that receive the traffic for a service's virtual IP and published ports. */
import type { NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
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

/**
 * Names the starting peers of each service that has no serving one, so that services whose health
 * checks need each other can start. The clients of a service that sleeps are held until it serves.
 */
export function withStartingPeers(
  peers: readonly NetworkPeer[],
  endpoints: readonly ServiceEndpoint[],
): readonly NetworkPeer[] {
  if (!peers.some(({ isStarting }) => isStarting)) return peers;
  const excluded = new Set([
    ...peers.filter(({ named }) => named).map(({ serviceId }) => serviceId),
    ...endpoints.filter(({ sleep }) => sleep !== undefined).map(({ key }) => key),
  ]);
  return peers.map((peer) =>
    peer.isStarting && !excluded.has(peer.serviceId) ? { ...peer, named: true } : peer,
  );
}

/** The node whose load balancer is planned. */
export interface Origin {
  readonly nodeId: string;
  readonly zone: string | undefined;
}

/** A node has an endpoint on every network on which it balances, and that states its zone. */
export function findOrigin(peers: readonly NetworkPeer[], nodeId: string): Origin {
  return { nodeId, zone: peers.find((peer) => peer.nodeId === nodeId)?.zone };
}

/**
 * Returns the backends on the origin's node, or else those in its zone, or else all. Canaries and
 * other tasks are selected separately, so that both keep their share.
 */
export function selectNearest(
  backends: readonly NetworkPeer[],
  { nodeId, zone }: Origin,
): readonly NetworkPeer[] {
  const groups = groupBy(backends, (peer) => String(peer.isCanary === true));
  return [...groups.values()].flatMap((group) => {
    const healthy = group.filter((peer) => !peer.suspect);
    const tiers = [
      healthy.filter((peer) => peer.nodeId === nodeId),
      healthy.filter((peer) => zone !== undefined && peer.zone === zone),
    ];
    return tiers.find((tier) => tier.length > 0) ?? group;
  });
}

/** Returns the entries of the origin's load balancer for a service's virtual IP or published port. */
export function planBackends(
  backends: readonly NetworkPeer[],
  { canaryShare, prefersNearest }: Pick<ServiceEndpoint, "canaryShare" | "prefersNearest">,
  origin: Origin,
): readonly NetworkPeer[] {
  if (!prefersNearest) return orderBackends(backends, canaryShare);
  // Without a share, a near canary would get all connections, and a distant one none.
  const canaries = backends.filter((peer) => peer.isCanary).length;
  const defaultShare = canaries === 0 ? undefined : equalCanaryShare(canaries, backends.length);
  return orderBackends(selectNearest(backends, origin), canaryShare ?? defaultShare);
}

/** Returns the canaries' percentage if every task gets an equal share. */
export function equalCanaryShare(canaryCount: number, taskCount: number): number {
  return Math.min(99, Math.max(1, Math.round((100 * canaryCount) / taskCount)));
}

/** The number of entries per task in a weighted list, which keeps the tasks' shares close to equal. */
const entriesPerTask = 4;
/** The maximum length of a weighted list. Beyond it, some tasks get no entry. */
const weightedEntriesMax = 10_000;

/**
 * Returns the order in which the load balancer uses the backends. With a share for canaries, peers
 * are repeated, and the canaries' entries are spread evenly, so that any run of connections has
 * that share.
 */
export function orderBackends(
  peers: readonly NetworkPeer[],
  canaryShare: number | undefined,
): readonly NetworkPeer[] {
  const sorted = peers.toSorted((a, b) => (a.address < b.address ? -1 : 1));
  if (canaryShare === undefined) return sorted;
  const canaries = sorted.filter((peer) => peer.isCanary);
  const others = sorted.filter((peer) => !peer.isCanary);
  if (canaryShare === 0 || canaries.length === 0) return others;
  if (canaryShare === 100 || others.length === 0) return canaries;
  const density = Math.max(canaries.length / canaryShare, others.length / (100 - canaryShare));
  const length = Math.min(weightedEntriesMax, 100 * Math.ceil(density * entriesPerTask));
  const canariesBefore = (index: number) => Math.floor((index * canaryShare) / 100);
  return Array.from({ length }, (_, index) => {
    const count = canariesBefore(index);
    const isCanary = canariesBefore(index + 1) > count;
    return isCanary ? canaries[count % canaries.length] : others[(index - count) % others.length];
  }).filter((peer) => peer !== undefined);
}

/** Marks the peers on the nodes in `nodeIds` as suspect. */
export function markSuspects(
  peers: readonly NetworkPeer[],
  nodeIds: ReadonlySet<string>,
): readonly NetworkPeer[] {
  if (nodeIds.size === 0) return peers;
  return peers.map((peer) => (nodeIds.has(peer.nodeId) ? { ...peer, suspect: true } : peer));
}
