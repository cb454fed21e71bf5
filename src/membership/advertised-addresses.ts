/**
 * Determines the addresses at which other nodes reach this one. They are recomputed for each
 * session, because a host's addresses can change while it is in a swarm.
 */
import { isIPv4 } from "node:net";
import type { AdvertisedAddresses } from "../backend/swarm.ts";
import { findSourceAddress, type HostInterface, ipv4Interfaces } from "../io/host/info.ts";
import { onlyAddress } from "./addresses.ts";
import type { RequestedAddresses, SwarmState } from "./swarm-state.ts";

export interface OwnAddresses {
  /** The `host:port` at which managers reach this node. */
  readonly clusterAddress: string;
  /** The IPv4 address for VXLAN traffic. */
  readonly dataPathAddress: string;
  /** The reason why other nodes cannot reach this one, or null if no problem is known. */
  readonly problem: string | null;
}
/** The network context that a node's description depends on. */
export interface NodeNetworkContext {
  readonly dataPathAddress: string;
  /** The data path addresses of the other nodes that share a network with this one. */
  readonly peers: readonly string[];
  /** True if the swarm has no other node. */
  readonly isAlone: boolean;
}
export interface HostAddresses {
  interfaces(): Promise<readonly HostInterface[]>;
  /** Returns the source address of the route to a host, or null if there is no route. */
  sourceAddressFor(host: string): Promise<string | null>;
}

export const thisHost: HostAddresses = {
  interfaces: ipv4Interfaces,
  sourceAddressFor: findSourceAddress,
};

/**
 * Returns the addresses that were specified in `docker swarm init` or `join`. `isLocal` says
 * whether the advertised address belongs to this host.
 */
export function toRequestedAddresses(
  {
    advertiseAddress,
    dataPathAddress,
  }: Pick<AdvertisedAddresses, "advertiseAddress" | "dataPathAddress">,
  isLocal: boolean,
): RequestedAddresses {
  return { advertise: advertiseAddress, dataPath: dataPathAddress, here: isLocal };
}

/** Returns true if the address belongs to this host. */
export function isLocalAddress(address: string, interfaces: readonly HostInterface[]): boolean {
  return (
    address.startsWith("127.") ||
    interfaces.some((hostInterface) => hostInterface.addresses.includes(address))
  );
}

/** Returns the `host:port` to connect to. A node reaches itself on its listener, because its advertised address may work only from outside. */
export function dialAddress(state: SwarmState | null, address: string): string {
  if (address !== state?.clusterAddress) return address;
  const host = state.listenHost === "0.0.0.0" ? "127.0.0.1" : state.listenHost;
  return `${host}:${state.listenPort}`;
}

/**
 * Returns the node's current addresses. An address that the host still has is kept, so that a node
 * with several addresses does not switch between them.
 */
export async function resolveOwnAddresses(
  state: SwarmState,
  host: HostAddresses = thisHost,
): Promise<OwnAddresses> {
  const { asked: requested, clusterAddress, dataPathAddress } = state;
  if (requested === undefined || !requested.here)
    return { clusterAddress, dataPathAddress, problem: null };
  const interfaces = await host.interfaces();
  const { address, port } = splitHostPort(clusterAddress);
  const advertised = await currentAddress(address, stripPort(requested.advertise), interfaces, () =>
    discoverAddress(state, interfaces, host),
  );
  const advertisedAddress = advertised.address;
  const dataPath =
    requested.dataPath === ""
      ? {
          address: dataPathAddress === address ? advertisedAddress : dataPathAddress,
          isLost: false,
        }
      : await currentAddress(dataPathAddress, requested.dataPath, interfaces, async () => null);
  return {
    clusterAddress: `${advertisedAddress}:${port}`,
    dataPathAddress: dataPath.address,
    problem: advertised.isLost
      ? lostAddressText(state, address, "--advertise-addr")
      : dataPath.isLost
        ? lostAddressText(state, dataPathAddress, "--data-path-addr")
        : null,
  };
}

async function currentAddress(
  previous: string,
  requested: string,
  interfaces: readonly HostInterface[],
  discover: () => Promise<string | null>,
): Promise<{ readonly address: string; readonly isLost: boolean }> {
  if (isLocalAddress(previous, interfaces)) return { address: previous, isLost: false };
  const newAddress =
    requested === ""
      ? await discover()
      : isIPv4(requested)
        ? null
        : (interfaces.find(({ name }) => name === requested)?.addresses[0] ?? null);
  if (newAddress !== null) return { address: newAddress, isLost: false };
  return { address: previous, isLost: true };
}

/** Both commands keep the node's identity. The only manager has no other manager to join. */
export function lostAddressText(state: SwarmState, address: string, flag: string): string {
  const isOnlyManager = state.role === "manager" && state.managers.length <= 1;
  const command = isOnlyManager
    ? `docker swarm init --force-new-cluster ${flag} NEW_ADDRESS`
    : `docker swarm join ${flag} NEW_ADDRESS --token TOKEN MANAGER`;
  return `the address ${address} is no longer on this machine, so other nodes cannot reach it: restore the address, or run \`${command}\` on this node, which keeps its ID and tasks`;
}

/**
 * Finds the address that a manager would see. If no other manager is routable, returns the host's
 * only address.
 */
async function discoverAddress(
  { managers, clusterAddress, listenHost }: SwarmState,
  interfaces: readonly HostInterface[],
  host: HostAddresses,
): Promise<string | null> {
  if (listenHost !== "0.0.0.0") return null;
  for (const manager of managers) {
    if (manager === clusterAddress) continue;
    const found = await host.sourceAddressFor(splitHostPort(manager).address);
    if (found !== null && !found.startsWith("127.")) return found;
  }
  return onlyAddress(interfaces);
}

function splitHostPort(address: string): { readonly address: string; readonly port: string } {
  const colon = address.lastIndexOf(":");
  return { address: address.slice(0, colon), port: address.slice(colon + 1) };
}

/** Removes the port from an interface name or address. */
function stripPort(text: string): string {
  return text.replace(/:\d+$/, "");
}
