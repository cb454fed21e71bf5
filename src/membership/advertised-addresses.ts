/**
 * Determines the addresses at which other nodes reach this one. They are recomputed for each
 * session, because a host's addresses can change while it is in a swarm.
 */

import { isIP } from "node:net";
import type { AdvertisedAddresses } from "../backend/swarm.ts";
import { reachableAt } from "../features/mesh/model/addresses.ts";
import { findSourceAddress, type HostInterface, listInterfaces } from "../io/host/info.ts";
import {
  getFamily,
  getHost,
  getPort,
  isLoopbackAddress,
  isUnspecifiedHost,
  joinAddress,
} from "../lib/host-port.ts";
import type { Node, NodeDescription } from "../model/node.ts";
import { listOtherAddresses, onlyAddress, toStableAddress } from "./addresses.ts";
import type { RequestedAddresses, SwarmState } from "./swarm-state.ts";

export interface OwnAddresses {
  /** The `host:port` at which managers reach this node. */
  readonly clusterAddress: string;
  /** The address for overlay traffic. */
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
  interfaces: listInterfaces,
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
    isLoopbackAddress(address) ||
    interfaces.some(
      ({ addresses, expiringAddresses = [] }) =>
        addresses.includes(address) || expiringAddresses.includes(address),
    )
  );
}

/**
 * Returns the `host:port` to connect to. A node reaches itself on its listener, because its
 * advertised address may work only from outside. It reaches a manager at the address that
 * manager-routes.ts has chosen.
 */
export function dialAddress(state: SwarmState | null, address: string): string {
  if (address !== state?.clusterAddress) return state?.managerRoutes?.[address] ?? address;
  const host = isUnspecifiedHost(state.listenHost) ? "127.0.0.1" : state.listenHost;
  return joinAddress(host, state.listenPort);
}

/** Returns the fields of the node's description that list its addresses of the other family. */
export async function describeOtherAddresses(
  { clusterAddress, listenHost, listenPort }: SwarmState,
  host: HostAddresses = thisHost,
): Promise<Pick<NodeDescription, "otherAddresses" | "otherAddressesPort">> {
  const advertised = getHost(clusterAddress);
  if (isLoopbackAddress(advertised)) return {};
  const otherAddresses = listOtherAddresses(advertised, await host.interfaces());
  if (otherAddresses.length === 0) return {};
  return {
    otherAddresses,
    ...(isUnspecifiedHost(listenHost) && { otherAddressesPort: listenPort }),
  };
}

/**
 * Returns the `host:port` at which a manager connects to a node. Managers reach each other outside the
 * mesh, so that a broken mesh can be repaired.
 */
export function dialNode(state: SwarmState | null, node: Node): string {
  return dialAddress(state, node.manager === null ? reachableAt(node) : node.clusterAddress);
}

/**
 * Returns the node's current addresses. An address that the host still has is kept, so that a node
 * with several addresses does not switch between them. A new address is of the same family.
 */
export async function resolveOwnAddresses(
  state: SwarmState,
  host: HostAddresses = thisHost,
): Promise<OwnAddresses> {
  const { asked: requested, clusterAddress, dataPathAddress } = state;
  if (requested === undefined || !requested.here)
    return { clusterAddress, dataPathAddress, problem: null };
  const interfaces = await host.interfaces();
  const address = getHost(clusterAddress);
  const advertised = await currentAddress(address, getHost(requested.advertise), interfaces, () =>
    discoverAddress(state, interfaces, host),
  );
  const advertisedAddress = advertised.address;
  const dataPath =
    requested.dataPath === ""
      ? {
          address: dataPathAddress === address ? advertisedAddress : dataPathAddress,
          isLost: false,
        }
      : await currentAddress(
          dataPathAddress,
          getHost(requested.dataPath),
          interfaces,
          async () => null,
        );
  return {
    clusterAddress: joinAddress(advertisedAddress, getPort(clusterAddress) ?? state.listenPort),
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
      : isIP(requested) !== 0
        ? null
        : (interfaces
            .find(({ name }) => name === requested)
            ?.addresses.find((address) => getFamily(address) === getFamily(previous)) ?? null);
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
  state: SwarmState,
  interfaces: readonly HostInterface[],
  host: HostAddresses,
): Promise<string | null> {
  const { managers, clusterAddress, listenHost } = state;
  if (!isUnspecifiedHost(listenHost)) return null;
  const family = getFamily(clusterAddress);
  for (const manager of managers) {
    const address = dialAddress(state, manager);
    if (manager === clusterAddress || getFamily(address) !== family) continue;
    const found = await host.sourceAddressFor(getHost(address));
    if (found !== null && !isLoopbackAddress(found)) return toStableAddress(found, interfaces);
  }
  return onlyAddress(interfaces, family);
}
