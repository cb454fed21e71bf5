/**
 * Derives the MTU of an overlay network from the MTU of the underlay, which is the network between
 * the nodes.
 */
import { isEncrypted } from "./encryption.ts";
import type { NetworkSpec } from "./network.ts";
import type { Node } from "./node.ts";

/** Bytes that ESP with AES-GCM adds to a packet whose length is a multiple of four. */
const espOverheadBytes = 34;
/** Bytes that VXLAN adds to a packet over IPv4. */
const vxlanOverheadBytes = 50;
/** Networks use a larger underlay MTU only if their MTU option asks for it. */
const underlayMtuMax = 1500;
/**
 * The minimum underlay MTU that is used, even if a node reports less. Every IPv4 host must accept
 * packets of this size.
 */
const underlayMtuMin = 576;
/** The kernel removes the IPv6 addresses of an interface with a smaller MTU. */
const ipv6MtuMin = 1280;

/** Returns the bytes that the encapsulation adds to each packet of the network. */
export function overheadBytes(spec: NetworkSpec): number {
  return vxlanOverheadBytes + (isEncrypted({ spec }) ? espOverheadBytes : 0);
}

/** Returns the largest MTU of the network whose packets fit into the underlay. */
export function mtuWithin(underlayMtu: number, spec: NetworkSpec): number {
  const mtu = underlayMtu - overheadBytes(spec);
  return isEncrypted({ spec }) ? mtu - (mtu % 4) : mtu;
}

/** Returns the MTU of a network without an MTU option. */
export function automaticMtu(underlayMtu: number, spec: NetworkSpec): number {
  const usable = Math.min(Math.max(Math.floor(underlayMtu), underlayMtuMin), underlayMtuMax);
  return Math.max(mtuWithin(usable, spec), spec.ipv6 === undefined ? 0 : ipv6MtuMin);
}

/** Returns the smallest underlay MTU that a node has reported, with the name of that node. */
export function smallestUnderlay(nodes: Iterable<Node>): {
  readonly mtu: number;
  readonly hostname: string | null;
} {
  let smallest: ReturnType<typeof smallestUnderlay> = { mtu: Infinity, hostname: null };
  for (const { description } of nodes) {
    if (description === null || description.underlayMtu >= smallest.mtu) continue;
    smallest = { mtu: description.underlayMtu, hostname: description.hostname };
  }
  return smallest;
}
