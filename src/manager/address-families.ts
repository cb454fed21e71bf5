/** Checks that the address families of a node fit its swarm. */

import { isMeshRequested } from "../features/mesh/model/settings.ts";
import { command, say } from "../lib/advice.ts";
import { failure } from "../lib/errors.ts";
import { type AddressFamily, getFamily } from "../lib/host-port.ts";
import type { ClusterSpec } from "../model/cluster.ts";
import { featureLevels } from "../model/feature-level.ts";
import type { Node } from "../model/node.ts";
import type { View } from "../store/types.ts";
import { requireLevel } from "./common/feature-levels.ts";
import { findCluster } from "./common/lookup.ts";
import { listAlternatives } from "./dispatcher/node-rows.ts";

const vxlanText = "overlay networks need IPv4 between the nodes unless the swarm uses the mesh";

/** Throws if the first node of a swarm could not run overlay networks. */
export function requireFirstDataPath(spec: ClusterSpec, dataPathAddress: string): void {
  if (supportsDataPath(spec, dataPathAddress)) return;
  throw failure(
    "invalid",
    say`cannot create a swarm with the IPv6 data path address ${dataPathAddress}: ${vxlanText}. Run ${command("swarm init", null, { flags: ["--mesh"] })}, or specify an IPv4 address with --data-path-addr`,
  );
}

/** Throws if the swarm could not use the addresses of a joining node. */
export function requireJoinAddresses(
  view: View,
  clusterAddress: string,
  dataPathAddress: string,
): void {
  if (!supportsDataPath(findCluster(view)?.spec, dataPathAddress)) {
    throw failure(
      "failed-precondition",
      say`this node cannot join with the IPv6 data path address ${dataPathAddress}: ${vxlanText}. Run ${command("swarm update", null, { flags: ["--mesh", "on"] })} on a manager, or specify an IPv4 address with --data-path-addr`,
    );
  }
  if (getFamily(clusterAddress) === "IPv6") {
    requireLevel(view, featureLevels.mesh, "a node with an IPv6 address");
  }
}

/** Returns the families on which a node listens. */
export function listNodeFamilies(node: Node): readonly AddressFamily[] {
  return [node.clusterAddress, ...listAlternatives(node)].map(getFamily);
}

/** Throws if a future manager, which listens on `families`, could not connect to every other one. */
export function requireSharedFamily(
  view: View,
  families: readonly AddressFamily[],
  name: string,
): void {
  for (const node of view.table("nodes").all()) {
    if (node.spec.role !== "manager") continue;
    const others = listNodeFamilies(node);
    if (others.some((family) => families.includes(family))) continue;
    throw failure(
      "failed-precondition",
      `${name} cannot become a manager: it listens only on ${families[0]}, and manager ${nameOf(node)} only on ${others[0]}, but all managers must connect to each other; give one of them an address of the other family, or use the node as a worker`,
    );
  }
}

/**
 * Returns the warnings of `docker info` about IPv6 data paths in a swarm without the mesh. Recovery
 * and a repeated join can set one, because they must work without a leader.
 */
export function dataPathWarnings(view: View): readonly string[] {
  const spec = findCluster(view)?.spec;
  const [first, ...others] = [...view.table("nodes").all()].filter(
    ({ description }) =>
      description !== null && !supportsDataPath(spec, description.dataPathAddress),
  );
  if (first === undefined) return [];
  const nodes =
    others.length === 0
      ? `Node ${nameOf(first)} has`
      : `Node ${nameOf(first)} and ${others.length} more have`;
  return [
    `WARNING: ${nodes} an IPv6 data path address, but ${vxlanText}. Run \`shoal swarm update --mesh on\`.`,
  ];
}

function supportsDataPath(spec: ClusterSpec | undefined, address: string): boolean {
  return getFamily(address) === "IPv4" || isMeshRequested(spec?.labels ?? {});
}

function nameOf({ description, id }: Node): string {
  return description?.hostname ?? id;
}
