/**
 * Returns the load of the swarm's nodes. Nodes report it only to the leader, so other managers
 * request it from the leader.
 */
import { request } from "node:http";
import type { Duplex } from "node:stream";
import { nodeLoadsPath } from "../../backend/nodes.ts";
import { openEngineConnection } from "../../io/cluster/client.ts";
import { failure } from "../../lib/errors.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { NodeLoad } from "../../model/node.ts";

const requestTimeoutMs = 5_000;

export async function nodeLoads(
  swarm: Pick<SwarmNode, "manager" | "identity">,
): Promise<ReadonlyMap<string, NodeLoad>> {
  const manager = swarm.manager();
  const dispatcher = manager.dispatcher();
  if (dispatcher !== null) {
    return new Map(
      dispatcher.sessions().flatMap(({ nodeId, load }) => (load === null ? [] : [[nodeId, load]])),
    );
  }
  const { leader } = manager.raft.status();
  const nodes = [...manager.store.view().table("nodes").all()];
  const node = nodes.find((candidate) => candidate.manager?.raftId === leader);
  if (node === undefined) throw failure("unavailable", "the swarm currently has no leader");
  const loads = await getJson(
    await openEngineConnection(node.clusterAddress, swarm.identity(), node.id),
  );
  return new Map(
    Object.entries(loads).map(([id, { CPU, Memory }]) => [
      id,
      { cpuShare: CPU, memoryShare: Memory },
    ]),
  );
}

type LoadsResponse = Readonly<Record<string, { readonly CPU: number; readonly Memory: number }>>;

async function getJson(connection: Duplex): Promise<LoadsResponse> {
  try {
    return await new Promise((resolve, reject) => {
      const outgoing = request({
        path: nodeLoadsPath,
        createConnection: () => connection,
        timeout: requestTimeoutMs,
        headers: { connection: "close" },
      });
      outgoing.once("timeout", () => outgoing.destroy(new Error("the request timed out")));
      outgoing.once("error", reject);
      outgoing.once("response", (response) => {
        const chunks: Buffer[] = [];
        response.on("data", (chunk: Buffer) => chunks.push(chunk));
        response.once("error", reject);
        response.once("end", () => {
          const text = Buffer.concat(chunks).toString("utf8");
          // A leader that runs an earlier release rejects the request.
          if (response.statusCode !== 200) resolve({});
          else resolve(JSON.parse(text) as LoadsResponse);
        });
      });
      outgoing.end();
    });
  } finally {
    connection.destroy();
  }
}
