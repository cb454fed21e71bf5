/** Chooses the address at which the other nodes reach a server. */
import { contains, formatIpv4, type Ipv4, parseCidr, parseIpv4 } from "../../lib/ipv4.ts";
import type { Route, ServerFacts } from "./facts.ts";

type Network = Pick<ServerFacts, "interfaces" | "routes">;

const privateBlocks = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10"].flatMap(
  (text) => parseCidr(text)?.block ?? [],
);
/** Bridges that have the same address on every host, and lead to no other. */
const localDevices = /^(docker|shoal|br-|virbr|lx[cd]br|incusbr|cni|podman|lo$)/;

export function isPrivateAddress(text: string): boolean {
  const address = parseIpv4(text);
  return address !== null && privateBlocks.some((block) => contains(block, address));
}

/**
 * Returns the address of the first node of a new swarm. Providers attach a private network as a
 * second interface, which is preferred if all other servers have a route into it.
 */
export function chooseFirstAddress(server: Network, others: readonly Network[]): string | null {
  const uplink = server.routes.find(({ destination }) => destination.prefixLength === 0);
  const usable = server.interfaces.filter(({ device }) => !localDevices.test(device));
  const shared = usable.find(
    ({ device, address }) =>
      device !== uplink?.device &&
      isPrivateAddress(formatIpv4(address)) &&
      others.every((other) => (findRoute(other, address)?.destination.prefixLength ?? 0) > 0),
  );
  return format(shared?.address ?? (uplink ? sourceOf(server, uplink) : usable[0]?.address));
}

/** Returns the address from which a server connects to `peer`, or null if it has no route there. */
export function addressToward(server: Network, peer: string): string | null {
  const route = findRoute(server, parseIpv4(peer) ?? 0);
  return route === undefined ? null : format(sourceOf(server, route));
}

/**
 * Returns the address that the values of --advertise-addr select for a server. A value is an
 * interface, a subnet, one of the server's addresses, or `NAME=ADDRESS` with one of `names`.
 */
export function selectAddress(
  server: Network,
  names: readonly string[],
  selectors: readonly string[],
): string | null {
  const assigned = selectors
    .map((selector) => selector.split("="))
    .find(([name = "", address]) => address !== undefined && names.includes(name));
  if (assigned !== undefined) return format(parseIpv4(assigned[1] ?? ""));
  const matches = selectors.flatMap((selector) => {
    const block = parseCidr(selector.includes("/") ? selector : `${selector}/32`)?.block;
    return server.interfaces.filter(({ device, address }) =>
      block === undefined ? device === selector : contains(block, address),
    );
  });
  return format(matches[0]?.address);
}

function findRoute({ routes }: Network, address: Ipv4): Route | undefined {
  return routes
    .filter(({ destination }) => contains(destination, address))
    .toSorted((a, b) => b.destination.prefixLength - a.destination.prefixLength)[0];
}

function sourceOf({ interfaces }: Network, route: Route): Ipv4 | undefined {
  return route.source ?? interfaces.find(({ device }) => device === route.device)?.address;
}

function format(address: Ipv4 | null | undefined): string | null {
  return address === undefined || address === null ? null : formatIpv4(address);
}
