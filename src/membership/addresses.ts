/**
 * Resolves the listen, advertise and data path addresses of a node, with Docker's error messages
 * (moby daemon/cluster/listen_addr.go).
 */

import { isIP } from "node:net";
import type { HostInterface } from "../io/host/info.ts";
import { failure } from "../lib/errors.ts";
import {
  type AddressFamily,
  getFamily,
  getHost,
  isUnspecifiedHost,
  splitAddress,
} from "../lib/host-port.ts";
import { parseIpv6 } from "../lib/ipv6.ts";
import { defaultClusterPort } from "../model/defaults.ts";
import { otherAddressesMax } from "../model/node.ts";

export interface ListenAddress {
  readonly host: string;
  readonly port: number;
}

/**
 * Resolves `--listen-addr`, which is HOST, INTERFACE, HOST:PORT or INTERFACE:PORT. The default is
 * 0.0.0.0:2377, which accepts both families.
 */
export function resolveListen(text: string, interfaces: readonly HostInterface[]): ListenAddress {
  if (text === "") return { host: "0.0.0.0", port: defaultClusterPort };
  const { host, port } = parseHostPort(text, defaultClusterPort);
  const address = isUnspecifiedHost(host) ? host : toAddress(host, "listen", interfaces);
  return { host: address, port };
}

/**
 * Resolves `--advertise-addr`, which has the same format. The default is a specific listen address,
 * or else the host's only address. IPv6 addresses count only on a host without IPv4.
 */
export function resolveAdvertise(
  text: string,
  listen: ListenAddress,
  interfaces: readonly HostInterface[],
): ListenAddress {
  if (text !== "") {
    const { host, port } = parseHostPort(text, listen.port);
    return { host: toAddress(host, "advertise", interfaces), port };
  }
  if (!isUnspecifiedHost(listen.host)) return { host: listen.host, port: listen.port };
  return { host: chooseAddress(interfaces), port: listen.port };
}

/**
 * Resolves `--data-path-addr`, which is an interface or an address. The default is the advertised
 * address.
 */
export function resolveDataPath(
  text: string,
  advertise: Pick<ListenAddress, "host">,
  interfaces: readonly HostInterface[],
): string {
  return text === "" ? advertise.host : toAddress(text, "data path", interfaces);
}

function parseHostPort(text: string, defaultPort: number): ListenAddress {
  const address = splitAddress(text, defaultPort);
  if (address === null || address.host === "") {
    throw failure(
      "invalid",
      `invalid address "${text}": must be an IP address or network interface, with an optional port`,
    );
  }
  return address;
}

function toAddress(
  text: string,
  addressKind: string,
  interfaces: readonly HostInterface[],
): string {
  const expected = `${addressKind} address must be a non-zero IP address or network interface (with optional port number)`;
  const literal = text.replace(/^\[(.*)\]$/, "$1");
  if (isIP(literal) !== 0) {
    const host = getHost(literal);
    if (/^(fe[89ab].|::ffff):/i.test(host || literal)) {
      throw failure(
        "invalid",
        `${addressKind} address ${text} is a link-local or IPv4-mapped address: specify an IPv4 address, or a global or unique local IPv6 address`,
      );
    }
    if (isUnspecifiedHost(host)) throw failure("invalid", expected);
    return host;
  }
  const all = interfaces.find(({ name }) => name === text)?.addresses ?? [];
  const ipv4 = all.filter((address) => getFamily(address) === "IPv4");
  const [first, ...others] = ipv4.length > 0 ? ipv4 : all;
  if (first === undefined) {
    throw failure("invalid", `${expected}: "${text}" is neither, or has no usable address`);
  }
  if (others.length > 0) {
    throw failure(
      "invalid",
      `interface ${text} has more than one ${getFamily(first)} address (${[first, ...others].join(" and ")}): specify one`,
    );
  }
  return first;
}

/**
 * The interface types to consider, in order of preference. Docker considers only network cards. If
 * none has an address, Shoal tries the other types, such as the uplink of a container or virtual
 * machine, and finally bridges. The null entry stands for those other types. Shoal's own interfaces
 * are never candidates.
 */
const interfaceTiers: readonly (readonly string[] | null)[] = [["device"], null, ["bridge"]];

/**
 * Returns the host's only candidate address. Returns null if there is none, or if there are several
 * and the user must choose.
 */
export function onlyAddress(
  interfaces: readonly HostInterface[],
  family: AddressFamily,
): string | null {
  const [first, second] = findCandidates(interfaces, family);
  return second === undefined ? (first?.address ?? null) : null;
}

/**
 * Returns the host's addresses of the other family than `advertised`, best first: those on the same
 * interface, and global ones before unique local ones.
 */
export function listOtherAddresses(
  advertised: string,
  interfaces: readonly HostInterface[],
): readonly string[] {
  const family = getFamily(advertised) === "IPv4" ? "IPv6" : "IPv4";
  const own = interfaces.find(({ addresses }) => addresses.includes(advertised));
  const rank = ({ name, address }: Candidate) =>
    (name === own?.name ? 0 : 2) + (/^f[cd]/.test(address) ? 1 : 0);
  // Other bridges belong to containers or virtual machines, and their addresses repeat on each host.
  const uplinks = interfaces.filter((entry) => entry === own || entry.kind !== "bridge");
  return listCandidates(uplinks, family)
    .sort((a, b) => rank(a) - rank(b) || (a.address < b.address ? -1 : 1))
    .slice(0, otherAddressesMax)
    .map(({ address }) => address);
}

/** Returns the families in which the host has an address that other nodes may reach. */
export function listFamilies(interfaces: readonly HostInterface[]): readonly AddressFamily[] {
  const uplinks = interfaces.filter(({ kind }) => kind !== "bridge");
  const candidates = uplinks.some(({ kind }) => kind !== "shoal") ? uplinks : interfaces;
  return (["IPv4", "IPv6"] as const).filter(
    (family) => listCandidates(candidates, family).length > 0,
  );
}

/** Replaces a temporary IPv6 address, which the kernel prefers as a source, by a stable one. */
export function toStableAddress(address: string, interfaces: readonly HostInterface[]): string {
  const owner = interfaces.find(({ expiringAddresses }) => expiringAddresses?.includes(address));
  const stable = owner?.addresses.filter((other) => getFamily(other) === "IPv6") ?? [];
  const prefixOf = (text: string) => (parseIpv6(text) ?? 0n) >> 64n;
  return stable.find((other) => prefixOf(other) === prefixOf(address)) ?? stable[0] ?? address;
}

interface Candidate {
  readonly name: string;
  readonly kind: string;
  readonly address: string;
}

function listCandidates(interfaces: readonly HostInterface[], family: AddressFamily): Candidate[] {
  return interfaces.flatMap(({ name, kind, addresses }) =>
    addresses
      .filter((address) => kind !== "shoal" && !address.startsWith("169.254."))
      .filter((address) => getFamily(address) === family)
      .map((address) => ({ name, kind, address })),
  );
}

function findCandidates(interfaces: readonly HostInterface[], family: AddressFamily) {
  const all = listCandidates(interfaces, family);
  const inTier = (kinds: readonly string[] | null) =>
    all.filter(({ kind }) =>
      kinds === null ? kind !== "device" && kind !== "bridge" : kinds.includes(kind),
    );
  return interfaceTiers.map(inTier).find((tier) => tier.length > 0) ?? [];
}

function chooseAddress(interfaces: readonly HostInterface[]): string {
  const ipv4 = findCandidates(interfaces, "IPv4");
  const [first, second] = ipv4.length > 0 ? ipv4 : findCandidates(interfaces, "IPv6");
  if (first === undefined) {
    throw failure("invalid", "could not find the system's IP address");
  }
  if (second !== undefined) {
    const detail =
      first.name === second.name
        ? `multiple addresses on interface ${first.name} (${first.address} and ${second.address})`
        : `multiple addresses on different interfaces (${first.address} on ${first.name} and ${second.address} on ${second.name})`;
    throw failure(
      "invalid",
      `could not choose an IP address to advertise since this system has ${detail}`,
    );
  }
  return first.address;
}
