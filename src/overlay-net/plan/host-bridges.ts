/** Plans the bridge networks in the host's network namespace and names their interfaces. */
import { overlaps, parseCidr } from "../../lib/ipv4.ts";
import { uplinkHostAddress } from "../../model/defaults.ts";
import type { NativeBridgeSettings, NativeExternalBridge } from "../../wire/native.ts";
import type { DesiredPort } from "./desired-port.ts";
import type { LocalNetwork } from "./local-network.ts";

/** The host's routes and interfaces, apart from Shoal's networks. */
export interface HostNetworkInfo {
  /** The route destinations in CIDR notation. */
  readonly routes: readonly string[];
  /** The names of the host's interfaces. */
  readonly interfaces: readonly string[];
  /** The addresses of the host's own interfaces with their prefix lengths. */
  readonly connected?: readonly string[];
  /** The host's name servers. Automatically chosen subnets avoid these addresses. */
  readonly nameServers?: readonly string[];
  /** The entries of `interfaces` that are this daemon's bridges. */
  readonly ownBridges?: readonly string[];
  readonly externalBridges?: readonly NativeExternalBridge[];
}

export interface DesiredHostBridge {
  readonly device: string;
  readonly networkId: string;
  readonly external?: true;
  readonly settings: NativeBridgeSettings;
  /** An additional address at which containers reach the host. */
  readonly localRoute?: string;
  readonly ports: readonly DesiredPort[];
}

const networkIdDigits = 12;
/** Ten hexadecimal digits of a container ID fit into eight base-36 digits. */
const containerIdDigits = 10;

/** Returns Docker's name for the bridge of a user-defined network. */
export function defaultBridgeName(networkId: string): string {
  return `br-${networkId.slice(0, networkIdDigits)}`;
}

export function findExternalBridge(
  { externalBridges }: HostNetworkInfo,
  name: string | undefined,
): NativeExternalBridge | undefined {
  return externalBridges?.find(({ device }) => device === name);
}

/**
 * Chooses a bridge name. It prefers a name that one of this daemon's bridges already has, so that a
 * bridge is never renamed. Otherwise it returns the first of `names` that no interface has, or else
 * `fallback`.
 */
export function chooseBridgeName(
  names: readonly string[],
  fallback: string,
  { interfaces, ownBridges = [] }: HostNetworkInfo,
): string {
  return (
    [...names, fallback].find((name) => ownBridges.includes(name)) ??
    names.find((name) => !interfaces.includes(name)) ??
    fallback
  );
}

/**
 * Returns true if a bridge with this subnet would hide the host's neighbors, or be shadowed by one
 * of the host's routes. A wider route, such as a VPN's, is not a conflict.
 */
export function overlapsHost(subnet: string, { connected = [], routes }: HostNetworkInfo): boolean {
  const block = parseCidr(subnet)?.block;
  if (block === undefined) return false;
  const parseBlocks = (cidrs: readonly string[]) =>
    cidrs.flatMap((cidr) => parseCidr(cidr)?.block ?? []);
  const narrowerRoutes = parseBlocks(routes).filter(
    ({ prefixLength }) => prefixLength >= block.prefixLength,
  );
  return [...parseBlocks(connected), ...narrowerRoutes].some((other) => overlaps(other, block));
}

/** Returns the name of a container's veth on the host. It is unique among the container's networks, and has at most 15 characters. */
export function hostPortName(
  containerId: string,
  { number }: Pick<LocalNetwork, "number">,
): string {
  const digits = containerId.slice(0, containerIdDigits);
  const container = /^[\da-f]+$/.test(digits) ? Number.parseInt(digits, 16).toString(36) : digits;
  return `veth${container.slice(0, 8)}${number.toString(36).padStart(3, "0")}`;
}

/** Returns the desired state of a network's bridge with the given ports. */
export function planHostBridge(
  network: LocalNetwork,
  ports: readonly DesiredPort[],
): DesiredHostBridge {
  const { external, gateway, inhibitIpv4, internal, ipv6, isolated, mtu, routed, subnet } = network;
  const hasIpv6 = !network.ipv6OnDemand || ports.some((port) => port.ipv6 !== undefined);
  return {
    device: network.bridgeName,
    networkId: network.id,
    settings: {
      address: `${gateway}/${prefixLengthText(subnet)}`,
      ...(ipv6 !== undefined &&
        hasIpv6 && { ipv6: `${ipv6.gateway}/${prefixLengthText(ipv6.subnet)}` }),
      mtu,
      mode: internal ? "internal" : routed ? "routed" : "nat",
      isolated,
      ...(inhibitIpv4 && { inhibitIpv4 }),
    },
    ...(external && { external }),
    // Earlier releases wrote this address into /etc/hosts for `host-gateway`.
    ...(network.number === 0 && !external && { localRoute: uplinkHostAddress }),
    ports: ports.map((port) => ({ ...port, port: hostPortName(port.containerId, network) })),
  };
}

export function prefixLengthText(subnet: string): string {
  return subnet.slice(subnet.indexOf("/") + 1);
}
