/** Computes which connections a node holds, and which it counts. */

import {
  decideAccess,
  hasStackPolicy,
  isRestricted,
  listAllowedPorts,
  toPolicyTarget,
} from "../../features/policy/model/network-policy.ts";
import { holdMsMax } from "../../features/sleep/model/limits.ts";
import { computeProxyHoldMs } from "../../features/sleep/model/route-wait.ts";
import { isHttpNetwork } from "../../model/http-routes.ts";
import type { Network } from "../../model/network.ts";
import type { NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
import type { CountedSandbox, NativeHold } from "../../wire/sleep.ts";
import { backendsByService, orderBackends } from "./backends.ts";
import { groupBy } from "./group-by.ts";
import { deriveIpv6Address } from "./ipv6.ts";
import { type PlanInput, sandboxName } from "./plan.ts";

export type SleepPlanInput = Pick<PlanInput, "nodeId" | "networks" | "peers" | "endpoints">;

/** The services that have a virtual IP on a network, and the network's peers. */
interface NetworkServices {
  readonly network: Network;
  readonly peers: readonly NetworkPeer[];
  readonly services: readonly { readonly endpoint: ServiceEndpoint; readonly address: string }[];
}

/** `isOverdue` returns true for an attempt to sleep whose outcome the node has stopped waiting for. */
export function planHolds(
  input: SleepPlanInput,
  isOverdue: (attemptId: string) => boolean,
): readonly NativeHold[] {
  return groupServices(input, ({ sleep }) => sleep !== undefined).flatMap((group) => {
    const { network, peers } = group;
    const backends = backendsByService(peers);
    const localPeers = peers.filter(({ nodeId }) => nodeId === input.nodeId);
    return group.services.flatMap(({ endpoint, address }): NativeHold[] => {
      const { key, sleep, canaryShare, ingressPorts } = endpoint;
      if (sleep === undefined) return [];
      const isServed = orderBackends(backends.get(key) ?? [], canaryShare).length > 0;
      const isClosing = sleep.phase === "closing" && !isOverdue(sleep.attemptId ?? "");
      if (isServed && !isClosing && sleep.phase !== "asleep") return [];
      const isIngress = network.spec.ingress;
      return [
        {
          id: key,
          sandbox: sandboxName(network.vni),
          addresses: isIngress ? [] : listAddresses(network, [{ address }]),
          ports: isIngress ? ingressPorts.map(({ published }) => published) : [],
          timeoutMs: isHttpNetwork(network) ? computeProxyHoldMs(sleep.routeTimeoutMs) : holdMsMax,
          ignore: listIgnored(network, endpoint),
          clients: isIngress ? null : planClients(network, endpoint, localPeers),
        },
      ];
    });
  });
}

/** The HTTP proxy counts its own clients for the services in `countedByProxy`. */
export function planCounts(
  input: SleepPlanInput,
  countedByProxy: ReadonlySet<string>,
): readonly CountedSandbox[] {
  return groupServices(input, ({ countsConnections }) => countsConnections === true).map(
    ({ network, peers, services }) => {
      const peersByService = groupBy(peers, ({ serviceId }) => serviceId);
      const localPeers = peers.filter(({ nodeId }) => nodeId === input.nodeId);
      const proxies = isHttpNetwork(network) ? listProxyAddresses(network, localPeers) : [];
      const proxySubnets = proxies.map((one) => `${one}/${one.includes(":") ? 128 : 32}`);
      return {
        sandbox: sandboxName(network.vni),
        localAddresses: listAddresses(network, localPeers),
        services: services.map(({ endpoint }) => ({
          id: endpoint.key,
          addresses: listAddresses(network, peersByService.get(endpoint.key) ?? []),
          ignore: [
            ...listIgnored(network, endpoint),
            ...(countedByProxy.has(endpoint.key) ? proxySubnets : []),
          ],
        })),
      };
    },
  );
}

function groupServices(
  { endpoints, networks, peers }: SleepPlanInput,
  isSelected: (endpoint: ServiceEndpoint) => boolean,
): readonly NetworkServices[] {
  const addresses = endpoints
    .filter(isSelected)
    .flatMap((endpoint) => endpoint.virtualAddresses.map((item) => ({ ...item, endpoint })));
  if (addresses.length === 0) return [];
  const servicesByNetwork = groupBy(addresses, ({ networkId }) => networkId);
  const peersByNetwork = groupBy(peers, ({ networkId }) => networkId);
  return networks.flatMap((network) => {
    const services = servicesByNetwork.get(network.id);
    return services ? { network, peers: peersByNetwork.get(network.id) ?? [], services } : [];
  });
}

/** Returns the local clients that the service's network policy allows, or null if it allows all. */
function planClients(
  network: Network,
  { serviceName, sleep }: ServiceEndpoint,
  localPeers: readonly NetworkPeer[],
): NativeHold["clients"] {
  if (isHttpNetwork(network)) {
    return [{ addresses: listProxyAddresses(network, localPeers), ports: null }];
  }
  const target = toPolicyTarget(serviceName, sleep?.policy ?? {});
  const isStackNetwork = hasStackPolicy(network);
  if (!isRestricted(target, isStackNetwork)) return null;
  return [...groupBy(localPeers, ({ serviceId }) => serviceId)].flatMap(([serviceId, tasks]) => {
    const [client] = tasks;
    // Standalone containers belong to no service, so no policy allows them.
    if (serviceId === "" || client === undefined) return [];
    const allowed = listAllowedPorts(decideAccess(client, target, isStackNetwork));
    const ports = allowed?.filter(({ protocol }) => protocol === "tcp").map(({ port }) => port);
    return ports?.length === 0
      ? []
      : { addresses: listAddresses(network, tasks), ports: ports ?? null };
  });
}

/** On the network of the HTTP proxies, a connection's source is the proxy and not the client. */
function listIgnored(network: Network, { sleep }: ServiceEndpoint): readonly string[] {
  return isHttpNetwork(network) ? [] : (sleep?.ignore ?? []);
}

function listProxyAddresses(network: Network, peers: readonly NetworkPeer[]): string[] {
  const proxies = peers.filter(({ serviceId }) => serviceId === "");
  return listAddresses(network, proxies);
}

function listAddresses(network: Network, items: readonly { readonly address: string }[]): string[] {
  return items.flatMap(({ address }) => {
    const ipv6 = deriveIpv6Address(network, address);
    return ipv6 === undefined ? [address] : [address, ipv6.address];
  });
}
