/** Tests whether nodes can be reached outside the mesh, before a change depends on that. */
import { openEngineConnection } from "../../io/cluster/client.ts";
import { failure } from "../../lib/errors.ts";
import { dialAddress } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { ClusterSpec } from "../../model/cluster.ts";
import { sendsInMesh } from "../../model/mesh.ts";
import type { Node, NodeSpec } from "../../model/node.ts";
import type { View } from "../../store/types.ts";
import { checkMeshSwitch, endsMesh } from "../control/checks.ts";
import { nameOf } from "../control/progress.ts";

type Swarm = Pick<SwarmNode, "identity" | "state">;

const concurrentConnectionsMax = 32;

/** Throws `failed-precondition` if `spec` switches the mesh off while a node depends on it. */
export async function checkMeshEnd(swarm: Swarm, view: View, spec: ClusterSpec): Promise<void> {
  if (!endsMesh(view, spec)) return;
  checkMeshSwitch(view, spec);
  const workers = [...view.table("nodes").all()].filter(({ manager }) => manager === null);
  for (let start = 0; start < workers.length; start += concurrentConnectionsMax) {
    await Promise.all(
      workers
        .slice(start, start + concurrentConnectionsMax)
        .map((node) => requireOpenPort(swarm, node, "switching the mesh off", "remove the node")),
    );
  }
}

/** Throws `failed-precondition` if `spec` promotes a node that Raft could not reach. */
export async function checkPromotion(swarm: Swarm, node: Node, spec: NodeSpec): Promise<void> {
  const isPromotion = spec.role === "manager" && node.spec.role !== "manager";
  if (!isPromotion || !sendsInMesh(node.mesh?.phase)) return;
  await requireOpenPort(swarm, node, "promoting a node", "promote another node");
}

async function requireOpenPort(swarm: Swarm, node: Node, doing: string, alternative: string) {
  try {
    const address = dialAddress(swarm.state(), node.clusterAddress);
    (await openEngineConnection(address, swarm.identity(), node.id)).destroy();
  } catch (error) {
    const message = `${doing}: node ${nameOf(node)} does not answer outside the mesh, at ${node.clusterAddress}; make that address reachable, or ${alternative}`;
    throw failure("failed-precondition", message, error);
  }
}
