/** The dispatcher's reads and writes of node rows and of the cluster's row. */

import type { Cluster } from "../../model/cluster.ts";
import type { Node } from "../../model/node.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import type { TrustedRoot } from "../../wire/session.ts";

/** The cluster's row, once there is one. */
export function clusterOf(view: View): Cluster | null {
  const [cluster] = view.table("clusters").by("name", "default");
  return cluster ?? null;
}

/** The root that nodes are to trust and who signs for them, as a part of their membership; empty while no root says its key. */
export function rootOf(cluster: Cluster | null): { readonly root?: TrustedRoot } {
  if (cluster === null) return {};
  const { rootCa, nextRoot } = cluster;
  const issuerKey = (nextRoot ?? rootCa).keyDigest;
  return issuerKey === undefined
    ? {}
    : { root: { certificatePem: rootCa.certificatePem, issuerKey } };
}

/** `host:port` of every manager. */
export function managersOf(view: View): readonly string[] {
  const found: string[] = [];
  for (const node of view.table("nodes").by("manager", "yes")) {
    if (node.manager !== null) found.push(node.manager.address);
  }
  return found;
}

/** The node's address: as it reports it, or the one it connects from if it listens on every address. */
export function addressOf(
  listening: string,
  seen: string,
  node: Node,
): Pick<Node, "address" | "clusterAddress"> {
  const colon = listening.lastIndexOf(":");
  if (colon < 0) return { address: node.address, clusterAddress: node.clusterAddress };
  const host = listening.slice(0, colon);
  if (!["", "0.0.0.0", "[::]"].includes(host)) return { address: host, clusterAddress: listening };
  // An agent beside its own manager is seen under an address that leads nobody else there.
  const known = seen === "" || seen.startsWith("127.") ? node.address : seen;
  return { address: known, clusterAddress: known + listening.slice(colon) };
}

/** Writes a node with some fields changed; null when they are so already. */
export function updateNodeIfOther(
  node: Node,
  changed: Partial<Omit<Node, "id" | "meta">>,
): Action | null {
  const next = { ...node, ...changed };
  if (JSON.stringify(sorted(next)) === JSON.stringify(sorted(node))) return null;
  return updateRow("nodes", node, changed);
}

/** Plain data with its keys in order: a row that was decoded has them in another one. */
function sorted(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sorted);
  if (typeof value !== "object" || value === null) return value;
  const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(entries.map(([key, member]) => [key, sorted(member)]));
}
