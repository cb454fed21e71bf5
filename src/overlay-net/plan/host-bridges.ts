/** Bridge networks in the host's network namespace: which networks are there, and the names of their interfaces. */
import { overlaps, parseCidr } from "../../lib/ipv4.ts";
import { uplinkHostAddress } from "../../model/defaults.ts";
import type { NativeBridgeSettings } from "../../wire/native.ts";
import type { LocalNetwork } from "./local-network.ts";
import type { WantedPort } from "./wanted-port.ts";

/** Routes and interfaces that a machine has beside our networks. */
export interface MachineNetworks {
  /** CIDR. */
  readonly routes: readonly string[];
  /** Names of its interfaces. */
  readonly interfaces: readonly string[];
  /** The addresses of the host's own interfaces with their prefix lengths. */
  readonly connected?: readonly string[];
  /** Automatic subnets avoid these addresses. */
  readonly nameServers?: readonly string[];
  /** Those of `interfaces` that are bridges of this daemon. */
  readonly ownBridges?: readonly string[];
}

export interface WantedHostBridge {
  readonly device: string;
  readonly networkId: string;
  readonly settings: NativeBridgeSettings;
  /** A further address at which containers reach the host. */
  readonly localRoute?: string;
  readonly ports: readonly WantedPort[];
}

const networkIdDigits = 12;
/** Ten hexadecimal digits of a container's ID fit into eight digits of base 36. */
const containerIdDigits = 10;

/** Returns Docker's name for the bridge of a user-defined network. */
export function bridgeNameOf(networkId: string): string {
  return `br-${networkId.slice(0, networkIdDigits)}`;
}

/**
 * Returns the first of `names` that is one of this daemon's bridges, so that a bridge is never renamed. Otherwise returns the first
 * that no interface has, or else `fallback`.
 */
export function freeBridgeName(
  names: readonly string[],
  fallback: string,
  { interfaces, ownBridges = [] }: MachineNetworks,
): string {
  return (
    [...names, fallback].find((name) => ownBridges.includes(name)) ??
    names.find((name) => !interfaces.includes(name)) ??
    fallback
  );
}

/**
 * Returns true if a bridge with this subnet would hide neighbours of the host, or lose to one of its routes.
 * A wider route, such as that of a VPN, is no conflict.
 */
export function overlapsHost(subnet: string, { connected = [], routes }: MachineNetworks): boolean {
  const block = parseCidr(subnet)?.block;
  if (block === undefined) return false;
  const blocksOf = (cidrs: readonly string[]) =>
    cidrs.flatMap((one) => parseCidr(one)?.block ?? []);
  const specific = blocksOf(routes).filter(
    ({ prefixLength }) => prefixLength >= block.prefixLength,
  );
  return [...blocksOf(connected), ...specific].some((other) => overlaps(other, block));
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

/** Returns the bridge of a network with these containers. */
export function hostBridgeOf(
  network: LocalNetwork,
  ports: readonly WantedPort[],
): WantedHostBridge {
  const { gateway, internal, ipv6, isolated, mtu, routed, subnet } = network;
  const hasIpv6 = !network.ipv6OnDemand || ports.some((port) => port.ipv6 !== undefined);
  return {
    device: network.bridgeName,
    networkId: network.id,
    settings: {
      address: `${gateway}/${prefixOf(subnet)}`,
      ...(ipv6 !== undefined && hasIpv6 && { ipv6: `${ipv6.gateway}/${prefixOf(ipv6.subnet)}` }),
      mtu,
      mode: internal ? "internal" : routed ? "routed" : "nat",
      isolated,
    },
    // Earlier releases wrote this address into /etc/hosts for `host-gateway`.
    ...(network.number === 0 && { localRoute: uplinkHostAddress }),
    ports: ports.map((port) => ({ ...port, port: hostPortName(port.containerId, network) })),
  };
}

export function prefixOf(subnet: string): string {
  return subnet.slice(subnet.indexOf("/") + 1);
}
