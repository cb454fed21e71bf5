/** Helpers with which the dispatcher reads and writes node rows and the cluster row. */

import {
  isLoopbackAddress,
  isUnspecifiedHost,
  joinAddress,
  splitAddress,
} from "../../lib/host-port.ts";
import type { Cluster } from "../../model/cluster.ts";
import type { Node } from "../../model/node.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import type { ManagerAlternatives, TrustedRoot } from "../../wire/session.ts";

/**
 * Returns the trusted root and current issuer for a membership message. It is empty if the root has
 * no key digest.
 */
export function trustedRootField(cluster: Cluster | null): { readonly root?: TrustedRoot } {
  if (cluster === null) return {};
  const { rootCa, nextRoot } = cluster;
  const issuerKey = (nextRoot ?? rootCa).keyDigest;
  return issuerKey === undefined
    ? {}
    : { root: { certificatePem: rootCa.certificatePem, issuerKey } };
}

/** Returns the number of nodes that are not down. */
export function countLiveNodes(view: View): number {
  const nodes = view.table("nodes");
  return (
    nodes.size - [...nodes.by("unready", "yes")].filter(({ state }) => state === "down").length
  );
}

/** Returns the `host:port` of every manager. */
export function managerAddresses(view: View): readonly string[] {
  const addresses: string[] = [];
  for (const node of view.table("nodes").by("manager", "yes")) {
    if (node.manager !== null) addresses.push(node.manager.address);
  }
  return addresses;
}

/** Returns the other addresses at which the managers listen. */
export function managerAlternatives(view: View): ManagerAlternatives {
  const alternatives: Record<string, readonly string[]> = {};
  for (const node of view.table("nodes").by("manager", "yes")) {
    const addresses = listAlternatives(node);
    if (node.manager !== null && addresses.length > 0)
      alternatives[node.manager.address] = addresses;
  }
  return alternatives;
}

/** Returns each `host:port` at which a node listens, besides the one that it advertises. */
export function listAlternatives({ description }: Node): readonly string[] {
  const { otherAddresses = [], otherAddressesPort: port } = description ?? {};
  return port === undefined ? [] : otherAddresses.map((host) => joinAddress(host, port));
}

/** Returns what other nodes know about a manager, as a value that can be compared. */
export function describeManager(node: Node | null): string {
  return node?.manager == null ? "" : JSON.stringify([node.manager, listAlternatives(node)]);
}

/**
 * Returns the address that the node reports, or its source address if it listens on all addresses.
 */
export function resolveNodeAddress(
  listenAddress: string,
  sourceAddress: string,
  node: Node,
): Pick<Node, "address" | "clusterAddress"> {
  const listen = splitAddress(listenAddress);
  if (listen === null) return { address: node.address, clusterAddress: node.clusterAddress };
  if (!isUnspecifiedHost(listen.host))
    return { address: listen.host, clusterAddress: listenAddress };
  // An agent on a manager's host connects from a loopback address, which other nodes cannot use.
  const address =
    sourceAddress === "" || isLoopbackAddress(sourceAddress) ? node.address : sourceAddress;
  return { address, clusterAddress: joinAddress(address, listen.port) };
}

/** Returns the action that updates a node, or null if no field would change. */
export function updateNodeIfChanged(
  node: Node,
  changed: Partial<Omit<Node, "id" | "meta">>,
): Action | null {
  const next = { ...node, ...changed };
  if (JSON.stringify(sortKeys(next)) === JSON.stringify(sortKeys(node))) return null;
  return updateRow("nodes", node, changed);
}

/** Sorts object keys recursively, because a decoded row may have them in a different order. */
function sortKeys(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sortKeys);
  if (typeof value !== "object" || value === null) return value;
  const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(entries.map(([key, member]) => [key, sortKeys(member)]));
}
