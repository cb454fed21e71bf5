/** Networks that a node has for itself: docker's `bridge`, and those that users make. */
import { assert } from "../../lib/assert.ts";
import type { Attachment } from "../../model/task.ts";
import type { NativeMacvlan } from "../../wire/native.ts";
import { type Ipv6Subnet, ipv6On } from "./ipv6.ts";

export interface LocalNetwork {
  readonly id: string;
  readonly name: string;
  /** Its own on this node: its devices are named by it. 0: `bridge`, which is for all that name no network. */
  readonly number: number;
  /** `a.b.c.d/len`. */
  readonly subnet: string;
  readonly gateway: string;
  /** The part of the subnet that free addresses are taken from, CIDR; null: all of it. */
  readonly addressRange: string | null;
  /** Addresses that are used outside and never given out. */
  readonly reservedAddresses: readonly string[];
  /** True: its user chose the subnet, so containers may ask for an address of their own. */
  readonly isStatic: boolean;
  readonly mtu: number;
  /** True: nothing leads out of it. */
  readonly internal: boolean;
  /** True: its containers reach the world, but not each other. */
  readonly isolated: boolean;
  /** Absent: it has IPv4 alone. */
  readonly ipv6?: Ipv6Subnet;
  /** Present: its containers stand beside an interface of the machine, which has neither ports nor an address for them. */
  readonly macvlan?: NativeMacvlan;
  /** The name of its bridge on the host. */
  readonly bridgeName: string;
  /** True: its subnet overlaps a network of the host, so its bridge is in a sandbox. */
  readonly overlapsHost?: true;
  /** True for a usable `docker_gwbridge`. */
  readonly isGateway?: true;
  /** True: the bridge has its IPv6 address only while a container has one. */
  readonly ipv6OnDemand?: true;
  /** The value of the option `com.docker.network.bridge.name`. */
  readonly deviceName?: string;
  /** True: containers leave the node with their own addresses. Absent: with the node's. */
  readonly routed?: true;
  /** Address of the node that ports are open on which name none; null: every one. */
  readonly portAddress: string | null;
}

/** Returns `bridge`, which is the first of a node's networks. */
export function defaultBridgeOf([bridge]: readonly LocalNetwork[]): LocalNetwork {
  assert(bridge !== undefined, "a node has a default bridge network");
  return bridge;
}

/** An address on a node's own network as its user has it. `ipv6Address`: the one that the user asked for. */
export function localAttachment(
  network: Pick<LocalNetwork, "id" | "subnet" | "ipv6">,
  address: string,
  mac: string,
  ipv6Address?: string,
): Attachment {
  const ipv6 = ipv6On(network, address);
  return {
    networkId: network.id,
    address,
    prefixLength: Number(network.subnet.split("/")[1]),
    mac,
    aliases: [],
    ...(ipv6 !== undefined && { ipv6: { ...ipv6, address: ipv6Address ?? ipv6.address } }),
  };
}
