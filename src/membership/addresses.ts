/**
 * Resolves the listen, advertise and data path addresses of a node, with Docker's error messages
 * (moby daemon/cluster/listen_addr.go).
 */

import { isIPv4 } from "node:net";
import type { HostInterface } from "../io/host/info.ts";
import { failure } from "../lib/errors.ts";

const defaultClusterPort = 2377;

export interface ListenAddress {
  readonly host: string;
  readonly port: number;
}

/**
 * Resolves `--listen-addr`, which is HOST, INTERFACE, HOST:PORT or INTERFACE:PORT. The default is
 * 0.0.0.0:2377.
 */
export function resolveListen(text: string, interfaces: readonly HostInterface[]): ListenAddress {
  if (text === "") return { host: "0.0.0.0", port: defaultClusterPort };
  const { host, port } = parseHostPort(text, defaultClusterPort);
  const address = host === "0.0.0.0" ? host : toAddress(host, "listen", interfaces);
  return { host: address, port };
}

/**
 * Resolves `--advertise-addr`, which has the same format. The default is a specific listen address,
 * or else the host's only address.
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
  if (listen.host !== "0.0.0.0") return { host: listen.host, port: listen.port };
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
  const match = /^([^:]*)(?::(\d{1,5}))?$/.exec(text);
  const port = match?.[2] === undefined ? defaultPort : Number(match[2]);
  if (match === null || !match[1] || port < 1 || port > 65_535) {
    throw failure(
      "invalid",
      `invalid address "${text}": must be an IPv4 address or network interface, with an optional port`,
    );
  }
  return { host: match[1], port };
}

function toAddress(
  text: string,
  addressKind: string,
  interfaces: readonly HostInterface[],
): string {
  if (isIPv4(text)) {
    if (text === "0.0.0.0")
      throw failure(
        "invalid",
        `${addressKind} address must be a non-zero IP address or network interface (with optional port number)`,
      );
    return text;
  }
  const addresses = interfaces.find(({ name }) => name === text)?.addresses ?? [];
  if (addresses.length === 0) {
    throw failure(
      "invalid",
      `${addressKind} address must be a non-zero IP address or network interface (with optional port number): "${text}" is neither, or has no IPv4 address`,
    );
  }
  if (addresses.length > 1) {
    throw failure(
      "invalid",
      `interface ${text} has more than one IPv4 address (${addresses.join(" and ")}): specify one`,
    );
  }
  return addresses[0] as string;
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
export function onlyAddress(interfaces: readonly HostInterface[]): string | null {
  const [first, second] = findCandidates(interfaces);
  return second === undefined ? (first?.address ?? null) : null;
}

function findCandidates(interfaces: readonly HostInterface[]) {
  const all = interfaces.flatMap(({ name, kind, addresses }) =>
    addresses
      .filter((address) => kind !== "shoal" && !address.startsWith("169.254."))
      .map((address) => ({ name, kind, address })),
  );
  const inTier = (kinds: readonly string[] | null) =>
    all.filter(({ kind }) =>
      kinds === null ? kind !== "device" && kind !== "bridge" : kinds.includes(kind),
    );
  return interfaceTiers.map(inTier).find((tier) => tier.length > 0) ?? [];
}

function chooseAddress(interfaces: readonly HostInterface[]): string {
  const [first, second] = findCandidates(interfaces);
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
