/** Computes the packet filters that enforce network policy on one node. */

import type { PolicyPort } from "../../features/policy/model/allow-from.ts";
import {
  decideAccess,
  hasStackPolicy,
  isRestricted,
  listAllowedPorts,
  type PolicyTarget,
  toPolicyTarget,
} from "../../features/policy/model/network-policy.ts";
import { isHttpNetwork, readRouting } from "../../model/http-routes.ts";
import type { Network } from "../../model/network.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { AllowedClients, PolicyOp, ProtectedInterface } from "../../wire/native-policy.ts";
import type { AssignedTask, NetworkPeer } from "../../wire/session.ts";
import type { DesiredPort } from "./desired-port.ts";
import { groupBy } from "./group-by.ts";
import { deriveIpv6Address } from "./ipv6.ts";
import type { NetworkState, PlanInput } from "./plan.ts";

/** The fields of a task that determine its policy. */
export type PolicyTask = Pick<AssignedTask, "id" | "serviceId" | "serviceName" | "policy"> &
  Partial<Pick<AssignedTask, "serviceLabels">>;
export interface PolicyInput
  extends Pick<PlanInput, "networks" | "peers" | "endpoints" | "users" | "dataPathPort"> {
  readonly tasks?: readonly PolicyTask[];
}

/** A container's interface, and its overlay network unless the network is node-local. */
interface TaskInterface {
  readonly port: DesiredPort;
  readonly network: Network | undefined;
}

/**
 * Returns one operation for each filter that the node needs, in the order in which they are
 * applied. The list is empty if no policy affects the node.
 */
export function planPolicy(input: PolicyInput, state: NetworkState): readonly PolicyOp[] {
  const guardedIds = new Set(
    input.networks
      .filter((item) => hasStackPolicy(item) || isHttpNetwork(item))
      .map(({ id }) => id),
  );
  for (const peer of input.peers) if (peer.hasPolicy) guardedIds.add(peer.networkId);
  const hasLabel = input.tasks?.some(({ policy }) => policy?.allowFrom !== undefined);
  if (guardedIds.size === 0 && !hasLabel) return [];
  // No rule on the ingress network depends on a source address.
  for (const { id, spec } of input.networks) if (spec.ingress) guardedIds.delete(id);
  const guards = [...state.sandboxes.values()]
    .filter(({ networkId }) => guardedIds.has(networkId))
    .map(({ sandbox, ports }): PolicyOp => {
      const guarded = ports.map((item) => ({
        port: item.port,
        mac: item.mac,
        addresses: listAddresses(item),
      }));
      return { op: "source-guard-put", sandbox, ports: guarded };
    });
  const ops = [...guards, ...planTaskFilters(input, state)];
  return ops.length === 0 ? [] : [{ op: "tunnel-guard-put", port: input.dataPathPort }, ...ops];
}

function planTaskFilters(input: PolicyInput, state: NetworkState): readonly PolicyOp[] {
  const networks = new Map(input.networks.map((network) => [network.id, network]));
  const users = new Map(input.users.map((user) => [user.id, user]));
  const endpoints = new Map(input.endpoints.map((endpoint) => [endpoint.key, endpoint]));
  const peersByNetwork = groupBy(input.peers, ({ networkId }) => networkId);
  const interfacesByContainer = groupBy(
    [...state.sandboxes.values(), ...state.bridges.values()].flatMap(({ networkId, ports }) =>
      ports.map((port): TaskInterface => ({ port, network: networks.get(networkId) })),
    ),
    ({ port }) => port.containerId,
  );
  // Nothing but the proxies can be attached to their network without a service.
  const proxyAddresses = (peersByNetwork.get(input.networks.find(isHttpNetwork)?.id ?? "") ?? [])
    .filter(({ serviceId }) => serviceId === "")
    .map(({ address }) => address);
  const tasksByService = groupBy(
    (input.tasks ?? []).filter(({ id }) => users.has(id)),
    ({ serviceId }) => serviceId,
  );
  return [...tasksByService.values()].flatMap((tasks) => {
    const [first] = tasks;
    if (first === undefined) return [];
    // All tasks of a service have the same policy, so its clients are computed once per network.
    const target = toPolicyTarget(first.serviceName, first.policy ?? {});
    const clientsByNetwork = new Map<string, readonly AllowedClients[]>();
    const getClients = (network: Network) => {
      const peers = peersByNetwork.get(network.id) ?? [];
      const clients = clientsByNetwork.get(network.id) ?? planClients(target, network, peers);
      clientsByNetwork.set(network.id, clients);
      return clients;
    };
    const ingressPorts = endpoints.get(first.serviceId)?.ingressPorts ?? [];
    return tasks.flatMap(({ id, serviceLabels = {} }): PolicyOp[] => {
      const { containerId = null, hostPorts = [] } = users.get(id) ?? {};
      const all = interfacesByContainer.get(containerId ?? "") ?? [];
      const isOnStackNetwork = all.some(({ network }) => network && hasStackPolicy(network));
      if (containerId === null) return [];
      const interfaces = all.flatMap(({ port, network }): ProtectedInterface[] => {
        if (network !== undefined && isHttpNetwork(network)) {
          return [planRoutedInterface(port, proxyAddresses, readRouting(serviceLabels).ports)];
        }
        if (!isRestricted(target, isOnStackNetwork)) return [];
        const isServiceNetwork = network !== undefined && !network.spec.ingress;
        if (isServiceNetwork && !isRestricted(target, hasStackPolicy(network))) return [];
        // Host-mode ports arrive on the interface that has the default route.
        const hasDefaultRoute = port.gateway !== null || port.ipv6?.gateway != null;
        const published = [
          ...(network?.spec.ingress ? ingressPorts : []),
          ...(hasDefaultRoute ? hostPorts : []),
        ];
        return [
          {
            name: port.name,
            addresses: listAddresses(port),
            openPorts: published.map(toTargetPort),
            clients: isServiceNetwork ? getClients(network) : [],
          },
        ];
      });
      const isOpen = interfaces.length === 0 && !isRestricted(target, isOnStackNetwork);
      return isOpen ? [] : [{ op: "policy-put", containerId, interfaces }];
    });
  });
}

/** On the network of the HTTP proxies, only they may connect, and only to the ports of routes. */
function planRoutedInterface(
  port: DesiredPort,
  addresses: readonly string[],
  routedPorts: readonly number[],
): ProtectedInterface {
  const ports = routedPorts.map((number): PolicyPort => ({ protocol: "tcp", port: number }));
  const clients = addresses.length > 0 && ports.length > 0 ? [{ addresses, ports }] : [];
  return { name: port.name, addresses: listAddresses(port), openPorts: [], clients };
}

/** Returns the addresses that may connect to the target on a network, grouped by service. */
function planClients(
  target: PolicyTarget,
  network: Network,
  peers: readonly NetworkPeer[],
): readonly AllowedClients[] {
  const isStackNetwork = hasStackPolicy(network);
  const withIpv6 = (address: string) => {
    const ipv6 = deriveIpv6Address(network, address);
    return ipv6 === undefined ? [address] : [address, ipv6.address];
  };
  // A connection that a virtual IP routes back to its own client has the gateway as its source.
  const gateways = [network.gateway, ...(network.ipv6 ? [network.ipv6.gateway] : [])];
  const clients: AllowedClients[] = [{ addresses: gateways, ports: null }];
  for (const [serviceId, tasks] of groupBy(peers, (peer) => peer.serviceId)) {
    const [client] = tasks;
    // Standalone containers belong to no service, so no policy allows them.
    if (serviceId === "" || client === undefined) continue;
    const ports = listAllowedPorts(decideAccess(client, target, isStackNetwork));
    if (ports?.length === 0) continue;
    clients.push({ addresses: tasks.flatMap(({ address }) => withIpv6(address)), ports });
  }
  return clients;
}

function toTargetPort({ protocol, target }: PublishedPort): PolicyPort {
  return { protocol, port: target };
}

/** Returns the addresses of an interface without their prefix lengths. */
function listAddresses({ address, ipv6, linkLocal = [] }: DesiredPort): readonly string[] {
  return [address, ...linkLocal, ...(ipv6 ? [ipv6.address] : [])].map((cidr) =>
    cidr.replace(/\/\d+$/, ""),
  );
}
