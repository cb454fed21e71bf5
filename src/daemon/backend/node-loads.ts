/**
 * Returns the load of the swarm's nodes. Nodes report it only to the leader, so other managers
 * request it from the leader.
 */
import { nodeLoadsPath } from "../../backend/nodes.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { NodeLoad } from "../../model/node.ts";
import { getFromLeader } from "../common/leader-request.ts";

export async function nodeLoads(
  swarm: Pick<SwarmNode, "manager" | "identity" | "state">,
): Promise<ReadonlyMap<string, NodeLoad>> {
  const manager = swarm.manager();
  const dispatcher = manager.dispatcher();
  if (dispatcher !== null) {
    return new Map(
      dispatcher.sessions().flatMap(({ nodeId, load }) => (load === null ? [] : [[nodeId, load]])),
    );
  }
  const loads = (await getFromLeader<LoadsResponse>(swarm, nodeLoadsPath)) ?? {};
  return new Map(
    Object.entries(loads).map(([id, { CPU, Memory }]) => [
      id,
      { cpuShare: CPU, memoryShare: Memory },
    ]),
  );
}

type LoadsResponse = Readonly<Record<string, { readonly CPU: number; readonly Memory: number }>>;
