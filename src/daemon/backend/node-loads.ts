/** How busy the nodes of the swarm are. They tell the leader alone, so other managers ask it. */
import { request } from "node:http";
import type { Duplex } from "node:stream";
import { nodeLoadsPath } from "../../backend/nodes.ts";
import { openEngine } from "../../io/cluster/client.ts";
import { failure } from "../../lib/errors.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { NodeLoad } from "../../model/node.ts";

const answerMsMax = 5_000;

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
  const node = nodes.find((one) => one.manager?.raftId === leader);
  if (node === undefined) throw failure("unavailable", "the swarm has no leader now");
  const answer = await getJson(await openEngine(node.clusterAddress, swarm.identity(), node.id));
  return new Map(
    Object.entries(answer).map(([id, { CPU, Memory }]) => [
      id,
      { cpuShare: CPU, memoryShare: Memory },
    ]),
  );
}

type Answer = Readonly<Record<string, { readonly CPU: number; readonly Memory: number }>>;

async function getJson(connection: Duplex): Promise<Answer> {
  try {
    return await new Promise((resolve, reject) => {
      const outgoing = request({
        path: nodeLoadsPath,
        createConnection: () => connection,
        timeout: answerMsMax,
        headers: { connection: "close" },
      });
      outgoing.once("timeout", () => outgoing.destroy(new Error("no answer in time")));
      outgoing.once("error", reject);
      outgoing.once("response", (response) => {
        const pieces: Buffer[] = [];
        response.on("data", (piece: Buffer) => pieces.push(piece));
        response.once("error", reject);
        response.once("end", () => {
          const text = Buffer.concat(pieces).toString("utf8");
          // A leader of an earlier release refuses.
          if (response.statusCode !== 200) resolve({});
          else resolve(JSON.parse(text) as Answer);
        });
      });
      outgoing.end();
    });
  } finally {
    connection.destroy();
  }
}
