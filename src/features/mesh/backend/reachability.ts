/** Tests whether nodes can be reached outside the mesh, before a change depends on that. */
import { openEngineConnection } from "../../../io/cluster/client.ts";
import { failure } from "../../../lib/errors.ts";
import { dialAddress } from "../../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import type { ClusterSpec } from "../../../model/cluster.ts";
import { sendsInMesh } from "../../../model/mesh.ts";
import type { Node, NodeSpec } from "../../../model/node.ts";
import type { View } from "../../../store/types.ts";
import { checkMeshSwitch, endsMesh } from "../control/checks.ts";
import { nameOf } from "../control/progress.ts";

type Swarm = Pick<SwarmNode, "identity" | "state">;

const concurrentConnectionsMax = 32;

/** Throws `failed-precondition` if `spec` switches the mesh off while a node depends on it. */
export async function checkMeshEnd(
  swarm: Swarm,
  readView: () => Promise<View>,
  spec: ClusterSpec,
): Promise<void> {
  const view = await readView();
  if (!endsMesh(view, spec)) return;
  const workers = [...view.table("nodes").all()].filter(
    ({ manager, state }) => manager === null && state === "ready",
  );
  const hidden = new Set<string>();
  // Once some nodes are known to prevent the switch, the others need no test.
  for (
    let start = 0;
    start < workers.length && hidden.size === 0;
    start += concurrentConnectionsMax
  ) {
    await Promise.all(
      workers.slice(start, start + concurrentConnectionsMax).map(async (node) => {
        if (!(await answersOutside(swarm, node))) hidden.add(node.id);
      }),
    );
  }
  checkMeshSwitch(await readView(), spec, hidden);
}

/** Throws `failed-precondition` if `spec` promotes a node that Raft could not reach. */
export async function checkPromotion(swarm: Swarm, node: Node, spec: NodeSpec): Promise<void> {
  const isPromotion = spec.role === "manager" && node.spec.role !== "manager";
  if (!isPromotion || !sendsInMesh(node.mesh?.phase)) return;
  if (await answersOutside(swarm, node)) return;
  throw failure(
    "failed-precondition",
    `promoting node ${nameOf(node)}: it does not answer outside the mesh, at ${node.clusterAddress}; make that address reachable, or promote another node`,
  );
}

async function answersOutside(swarm: Swarm, node: Node): Promise<boolean> {
  const address = dialAddress(swarm.state(), node.clusterAddress);
  const connection = await openEngineConnection(address, swarm.identity(), node.id).catch(
    () => null,
  );
  connection?.destroy();
  return connection !== null;
}
