/**
 * Plans `docker_gwbridge`, the bridge network that connects overlay containers and the ingress
 * sandbox to the host.
 */
import { formatIpv4, overlaps, parseCidr } from "../../lib/ipv4.ts";
import { isHttpNetwork } from "../../model/http-routes.ts";
import type { LocalNetworkSpec, Network } from "../../model/network.ts";
import { localIpv6Subnet, planIpv6, requireSubnet } from "./ipv6.ts";
import { type LocalNetwork, localAttachment } from "./local-network.ts";
import {
  egressGateways,
  findEgress,
  findIpv6Egress,
  ipv6EgressGateways,
  type UserAttachment,
} from "./network-user.ts";

export const gatewayNetworkName = "docker_gwbridge";

/**
 * The network that a node creates when it joins a swarm, unless the operator has already created
 * one with this name.
 */
export const gatewayNetworkSpec: LocalNetworkSpec = {
  name: gatewayNetworkName,
  driver: "bridge",
  driverOptions: {
    "com.docker.network.bridge.enable_icc": "false",
    "com.docker.network.bridge.enable_ip_masquerade": "true",
    "com.docker.network.bridge.name": gatewayNetworkName,
  },
  labels: {},
  internal: false,
  attachable: false,
  subnet: null,
  gateway: null,
  addressRange: null,
  reservedAddresses: {},
};

/** Returns the network in its role as the gateway network, or unchanged if it cannot provide egress from the host. */
export function asGatewayNetwork(network: LocalNetwork): LocalNetwork {
  const { inhibitIpv4, internal, macvlan, overlapsHost } = network;
  if (inhibitIpv4 || internal || macvlan !== undefined || overlapsHost) return network;
  const gateway: LocalNetwork = {
    ...network,
    isGateway: true,
    reservedAddresses: [...network.reservedAddresses, getIngressAddress(network)],
  };
  if (network.ipv6 !== undefined || network.routed) return gateway;
  const ipv6 = planIpv6(
    network.name,
    { subnet: null, gateway: null },
    { block: requireSubnet(network.subnet), gateway: network.gateway },
    localIpv6Subnet(network.number),
    new Map(),
  );
  return "subnet" in ipv6 ? { ...gateway, ipv6, ipv6OnDemand: true } : gateway;
}

/**
 * Returns the address of the ingress sandbox, which is the subnet's first host address other than
 * the gateway.
 */
export function getIngressAddress({ gateway, subnet }: LocalNetwork): string {
  const { base } = requireSubnet(subnet);
  const first = formatIpv4(base + 1);
  return first === gateway ? formatIpv4(base + 2) : first;
}

/**
 * Returns true if the subnets do not overlap, so that a container or sandbox can have interfaces on
 * both networks.
 */
export function isDisjoint(gateway: LocalNetwork, { subnet }: Pick<Network, "subnet">): boolean {
  const block = parseCidr(subnet)?.block;
  return block === undefined || !overlaps(block, requireSubnet(gateway.subnet));
}

export interface GatewayRequirement {
  readonly network: LocalNetwork;
  /** Whether the container's IPv6 default route also uses the gateway network. */
  readonly hasIpv6: boolean;
}

/**
 * Returns the gateway network if a container with the given attachments needs it. It is needed if
 * the default route would be on an overlay network, or if the container has only the ingress
 * network or that of the HTTP proxies. Also returns null if the node has no usable gateway network, in which case the container
 * uses the overlay's own uplink.
 */
export function findGatewayRequirement(
  attachments: readonly UserAttachment[],
  networks: readonly Network[],
  localNetworks: readonly LocalNetwork[],
): GatewayRequirement | null {
  const network = localNetworks.find(({ isGateway }) => isGateway);
  const ids = new Set(attachments.map(({ networkId }) => networkId));
  if (network === undefined || ids.has(network.id)) return null;
  const overlays = networks.filter(({ id }) => ids.has(id));
  if (!overlays.every((overlay) => isDisjoint(network, overlay))) return null;
  const isOverlay = (networkId: string | undefined) => overlays.some(({ id }) => id === networkId);
  const egress = findEgress({ attachments }, egressGateways(overlays, localNetworks));
  const isImplied = (overlay: Network) => overlay.spec.ingress || isHttpNetwork(overlay);
  const hasOnlyImplied = ids.size > 0 && ids.size === overlays.filter(isImplied).length;
  if (!hasOnlyImplied && !isOverlay(egress?.attachment.networkId)) return null;
  const ipv6Egress = findIpv6Egress({ attachments }, ipv6EgressGateways(overlays, localNetworks));
  return { network, hasIpv6: isOverlay(ipv6Egress?.attachment.networkId) };
}

/** Returns a container's attachment to the gateway network. */
export function gatewayAttachment(
  { hasIpv6, network }: GatewayRequirement,
  address: string,
  mac: string,
): UserAttachment {
  const { ipv6, ...attachment } = localAttachment(network, address, mac);
  return hasIpv6 && ipv6 !== undefined
    ? { ...attachment, ipv6, isGateway: true }
    : { ...attachment, ipv6Disabled: true, isGateway: true };
}
