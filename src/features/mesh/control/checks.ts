/** Refuses the requests that would leave nodes without a network. */

import { command, type Message, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { parseCidr, parseIpv4 } from "../../../lib/ipv4.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import type { ClusterSpec } from "../../../model/cluster.ts";
import { isEncrypted } from "../../../model/encryption.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { sendsInMesh } from "../../../model/mesh.ts";
import type { Node } from "../../../model/node.ts";
import { isAsleep } from "../../../model/sleep.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import { isMeshAddress, meshNodesMax, meshSubnet } from "../model/addresses.ts";
import { isMeshRequested } from "../model/settings.ts";
import { lacksMeshSupport, nameOf } from "./progress.ts";

const obstaclesMax = 10;

/**
 * Throws `failed-precondition` if the new spec switches the mesh, and the swarm cannot follow.
 * `hidden` holds the IDs of the nodes that do not answer outside the mesh.
 */
export function checkMeshSwitch(
  view: View,
  spec: ClusterSpec,
  hidden: ReadonlySet<string> = new Set(),
): void {
  const cluster = requireCluster(view);
  const isRequested = isMeshRequested(spec.labels);
  if (isRequested === isMeshRequested(cluster.spec.labels)) return;
  // Going back from an unfinished switch is always possible.
  const isReversal = isRequested ? cluster.meshPhase != null : !sendsInMesh(cluster.meshPhase);
  if (isReversal) return;
  const refuse = (reason: string) =>
    failure("failed-precondition", `switching the mesh ${isRequested ? "on" : "off"}: ${reason}`);
  const nodes = view.table("nodes");
  if (isRequested && nodes.size > meshNodesMax)
    throw refuse(`the swarm has ${nodes.size} nodes, and the mesh supports ${meshNodesMax}`);
  const obstacles = [...nodes.all()].flatMap((node) => {
    const obstacle = isRequested ? findObstacleToOn(node) : findObstacleToOff(node, view, hidden);
    return obstacle === null ? [] : `node ${nameOf(node)} ${obstacle}`;
  });
  const more = obstacles.length - obstaclesMax;
  if (more > 0) obstacles.splice(obstaclesMax, more, `${more} more nodes cannot switch either`);
  if (obstacles.length > 0) throw refuse(obstacles.join("\n"));
}

/** Returns true if the new spec takes the mesh away from nodes that use it. */
export function endsMesh(view: View, spec: ClusterSpec): boolean {
  const { meshPhase, spec: before } = requireCluster(view);
  return meshPhase === "on" && isMeshRequested(before.labels) && !isMeshRequested(spec.labels);
}

/** Throws `failed-precondition` if a node of this feature level could not enter the swarm's mesh. */
export function checkMeshJoin(view: View, level: number | undefined): void {
  if (!isMeshRequested(requireCluster(view).spec.labels)) return;
  const refuse = (reason: Message) => failure("failed-precondition", say`joining: ${reason}`);
  if ((level ?? 0) < featureLevels.mesh)
    throw refuse(
      "the swarm has the mesh, which this node's release lacks; upgrade this node first",
    );
  if (view.table("nodes").size >= meshNodesMax)
    throw refuse(
      say`the mesh supports ${meshNodesMax} nodes; remove a node with ${command("node rm", null, { rest: [{ placeholder: "NODE" }] })} first`,
    );
}

function findAbsence({ state }: Node): string | null {
  return state === "ready" ? null : `is ${state}; start it, or remove it with "shoal node rm"`;
}

function findObstacleToOn(node: Node): string | null {
  if (lacksMeshSupport(node)) return "runs an earlier release; upgrade it first";
  // The routes of a mesh that was just switched off remain for a while, and are /20.
  const route = node.description?.routes.find((text) => {
    const length = parseCidr(text)?.block.prefixLength ?? 0;
    return isMeshAddress(text.split("/")[0] ?? "") && length >= 16 && length !== 20;
  });
  if (route === undefined) return findAbsence(node);
  return `has a route to ${route}, but the mesh needs ${meshSubnet}; remove that route`;
}

function findObstacleToOff(node: Node, view: View, hidden: ReadonlySet<string>): string | null {
  const { description } = node;
  if (node.state !== "ready" || description === null) return findAbsence(node);
  if (parseIpv4(description.dataPathAddress) === null)
    return `has the data path address ${description.dataPathAddress}, and only the mesh works over IPv6; remove that node first`;
  if (hidden.has(node.id))
    return `does not answer outside the mesh, at ${node.clusterAddress}; make that address reachable, or remove the node`;
  if (description.encryptionProblem === null) return null;
  for (const { attachments, status, serviceId, stopReason } of view
    .table("tasks")
    .by("node", node.id)) {
    const network = attachments
      .flatMap(({ networkId }) => view.table("networks").get(networkId) ?? [])
      .find(isEncrypted);
    const service = view.table("services").get(serviceId);
    const willWake = stopReason === "sleep" && service !== undefined && isAsleep(service);
    if (network !== undefined && (willWake || !isTerminal(status.state)))
      return `uses the encrypted network ${network.spec.name}, which it cannot encrypt without the mesh: ${description.encryptionProblem}; remove that network's services first`;
  }
  return null;
}
