/** Inspects the host's data path, which carries VXLAN packets to the other nodes. */

import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import { isLoopbackAddress } from "../../lib/host-port.ts";
import { execute } from "../programs/execute.ts";
import { findSourceAddress } from "./info.ts";

const ipTimeoutMs = 2_000;
/** How long the output of `ip` is reused at most. */
const listingMsMax = 300_000;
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

interface Link {
  readonly ifname?: string;
  readonly address?: string;
  readonly mtu?: number;
  readonly addr_info?: readonly { readonly local: string }[];
}

let lastListing: {
  readonly interfaces: string;
  readonly listedAt: number;
  readonly links: readonly Link[];
} | null = null;

async function readAddresses(): Promise<ReadonlyMap<string, number>> {
  const links = await listLinks();
  if (links === null) {
    const entries = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
    return new Map(entries.map(({ address }) => [address, defaultMtu]));
  }
  return new Map(
    links.flatMap(({ mtu = defaultMtu, addr_info: addresses = [] }) =>
      addresses.map(({ local }) => [local, mtu] as const),
    ),
  );
}

/**
 * Lists the links that have an address with `ip`, because /sys can show another network namespace
 * and Node.js omits interfaces without a carrier. Starting a program is expensive, so the last listing
 * is reused while Node.js and /sys confirm it.
 */
async function listLinks(): Promise<readonly Link[] | null> {
  const [interfaces, now] = [JSON.stringify(networkInterfaces()), performance.now()];
  const last = lastListing;
  const isRecent = last?.interfaces === interfaces && now - last.listedAt < listingMsMax;
  if (isRecent && last.links.every(isConfirmed)) return last.links;
  const args = ["-j", "address", "show"];
  const { problem, stdout: text } = await execute("ip", args, { timeoutMs: ipTimeoutMs });
  if (problem !== null || text === "") return null;
  const links = (JSON.parse(text) as readonly Link[]).filter((link) => link.addr_info?.length);
  lastListing = { interfaces, listedAt: now, links };
  return links;
}

/** The hardware address shows that /sys has this link, and not a namesake in another namespace. */
function isConfirmed({ ifname, address = "", mtu }: Link): boolean {
  const read = (name: string) => readFileSync(`/sys/class/net/${ifname}/${name}`, "utf8").trim();
  try {
    return read("mtu") === String(mtu) && read("address") === address;
  } catch {
    return false;
  }
}
