/** Inspects the host's data path, which carries VXLAN packets to the other nodes. */

import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import { isLoopbackAddress } from "../../lib/host-port.ts";
import { execute } from "../programs/execute.ts";
import { findSourceAddress } from "./info.ts";

const ipTimeoutMs = 2_000;
/** Routes are looked up for at most this many peers. */
const peersMax = 64;
/** The MTU of Ethernet, which is assumed if the real one cannot be read. */
const defaultMtu = 1500;

export interface DataPath {
  /** True if no local interface has the data path address, for example behind 1:1 NAT. */
  readonly isExternal: boolean;
  /**
   * The smallest MTU among the interface that has the address and the interfaces that route to the
   * peers.
   */
  readonly mtu: number;
}
export interface DataPathHost {
  /** Returns the host's addresses, each with the MTU of its interface. */
  addresses(): Promise<ReadonlyMap<string, number>>;
  /** Returns the source address of the route to a host, or null if there is no route. */
  sourceAddressFor(host: string): Promise<string | null>;
}

/**
 * Inspects the data path. `address` is this node's data path address, and `peers` lists the other
 * nodes' addresses.
 */
export async function inspectDataPath(
  address: string,
  peers: readonly string[],
  host: DataPathHost = { addresses: readAddresses, sourceAddressFor: findSourceAddress },
): Promise<DataPath> {
  const addresses = await host.addresses();
  const isExternal = !addresses.has(address) && !isLoopbackAddress(address);
  const targets = peers
    .filter((peer) => isIP(peer) !== 0)
    .sort()
    .slice(0, peersMax);
  // Until peers are known, use the route to the external address as an approximation.
  if (isExternal && targets.length === 0) targets.push(address);
  const sources = await Promise.all(targets.map((target) => host.sourceAddressFor(target)));
  const mtus = [address, ...sources].flatMap((source) => addresses.get(source ?? "") ?? []);
  return { isExternal, mtu: mtus.length === 0 ? defaultMtu : Math.min(...mtus) };
}

/**
 * Reads the addresses and MTUs with `ip`, because /sys can show another network namespace and
 * Node.js omits interfaces without a carrier. The result is not cached, so that a lowered MTU is
 * detected.
 */
async function readAddresses(): Promise<ReadonlyMap<string, number>> {
  const args = ["-j", "address", "show"];
  const { problem, stdout: text } = await execute("ip", args, { timeoutMs: ipTimeoutMs });
  if (problem !== null || text === "") {
    const entries = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
    return new Map(entries.map(({ address }) => [address, defaultMtu]));
  }
  const links = JSON.parse(text) as readonly {
    readonly mtu?: number;
    readonly addr_info?: readonly { readonly local: string }[];
  }[];
  return new Map(
    links.flatMap(({ mtu = defaultMtu, addr_info: addresses = [] }) =>
      addresses.map(({ local }) => [local, mtu] as const),
    ),
  );
}
