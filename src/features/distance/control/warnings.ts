/** Warns about managers that are too far apart, and about a preference that cannot apply. */
import { readRouting } from "../../../model/http-routes.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { prefersNearest } from "../model/zones.ts";

/** From this round trip on, Raft's heartbeats are answered only after the next one is due. */
const managerRoundTripMsMax = 100;

/** Returns the warnings for `docker info`. */
export function distantManagerWarnings(view: View): readonly string[] {
  return [...view.table("nodes").by("manager", "yes")].flatMap(({ state, description }) => {
    const medianMs = description?.roundTrip?.medianMs ?? 0;
    if (state !== "ready" || medianMs < managerRoundTripMsMax) return [];
    return `WARNING: manager ${description?.hostname} has a round trip of ${medianMs} ms to the leader. From ${managerRoundTripMsMax} ms on, changes to the swarm are slow, and lost packets can cause elections. Keep the managers in one region, and make distant nodes workers.`;
  });
}

/** Returns a warning if the service prefers near tasks, but no load balancer serves it. */
export function balanceWarnings({ labels, endpointMode }: ServiceSpec): readonly string[] {
  const isBalanced = endpointMode !== "dnsrr" || readRouting(labels).ports.length > 0;
  if (isBalanced || !prefersNearest(labels)) return [];
  return [
    'service label "shoal.balance" has no effect: with the endpoint mode dnsrr, clients choose a task themselves; use the mode vip',
  ];
}
