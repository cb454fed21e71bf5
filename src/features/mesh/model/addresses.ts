/**
 * The addresses of the mesh. The first /20 holds the nodes' own addresses. Each further /20 is a copy
 * of it that belongs to one relay, and packets to such a copy travel through that relay.
 */
import { formatIpv4, parseIpv4 } from "../../../lib/ipv4.ts";
import { sendsInMesh } from "../../../model/mesh.ts";
import type { Node } from "../../../model/node.ts";

/** A reserved range that no provider routes, and that VPNs and container networks do not use. */
export const meshSubnet = "247.0.0.0/16";
export const meshDevicePrefix = "wg-shoal-";
export const relayPrefixLength = 20;
/** @limit Mesh: Managers that relay. */
export const relaysMax = 15;
/** @limit Mesh: Nodes of a swarm with the mesh. Further nodes cannot join. */
export const meshNodesMax = 1_000;
const firstAddress = 247 * 2 ** 24;
const addressesPerRelay = 2 ** (32 - relayPrefixLength);

/** Returns the name of a node's interface, which has at most 15 characters. */
export function meshDevice(nodeId: string): string {
  return meshDevicePrefix + nodeId.slice(0, 6);
}

/** Returns the address with this number, counted from 1. */
export function meshAddress(number: number): string {
  return formatIpv4(firstAddress + number);
}

export function isMeshAddress(text: string): boolean {
  return text.startsWith("247.0.") && parseIpv4(text) !== null;
}

/** Returns a relay's copy of an address. Relay 0 stands for the direct path. */
export function addressVia(address: string, relay: number): string {
  return relay === 0 ? address : formatIpv4((parseIpv4(address) ?? 0) + relay * addressesPerRelay);
}

/** Returns the relay to which a copy of an address belongs. */
export function relayOf(address: string): number {
  return Math.floor(((parseIpv4(address) ?? 0) - firstAddress) / addressesPerRelay);
}

/** Returns the `host:port` at which other nodes connect to this one. */
export function reachableAt(node: Pick<Node, "clusterAddress" | "description" | "mesh">): string {
  const port = node.description?.mesh?.port;
  return node.mesh != null && port !== undefined && sendsInMesh(node.mesh.phase)
    ? `${node.mesh.address}:${port}`
    : node.clusterAddress;
}
