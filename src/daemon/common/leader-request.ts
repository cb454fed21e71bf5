/** Requests data that another manager has in memory, such as what the nodes report to the leader. */

import { request } from "node:http";
import type { Duplex } from "node:stream";
import { text } from "node:stream/consumers";
import { openEngineConnection } from "../../io/cluster/client.ts";
import { failure } from "../../lib/errors.ts";
import { dialNode } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { Node } from "../../model/node.ts";

const requestTimeoutMs = 5_000;

/** Returns null if the leader rejects the request, as one that runs an earlier release does. */
export async function getFromLeader<T>(
  swarm: Pick<SwarmNode, "manager" | "identity" | "state">,
  path: string,
): Promise<T | null> {
  const manager = swarm.manager();
  const { leader } = manager.raft.status();
  const nodes = [...manager.store.view().table("nodes").by("manager", "yes")];
  const node = nodes.find((candidate) => leader != null && candidate.manager?.raftId === leader);
  if (node === undefined) throw failure("unavailable", "the swarm currently has no leader");
  return await getFromNode<T>(swarm, node, path);
}

/** Returns null if the node rejects the request. */
export async function getFromNode<T>(
  swarm: Pick<SwarmNode, "identity" | "state">,
  node: Node,
  path: string,
): Promise<T | null> {
  const connection = await openEngineConnection(
    dialNode(swarm.state(), node),
    swarm.identity(),
    node.id,
  );
  try {
    const body = await getText(connection, path);
    return body === null ? null : (JSON.parse(body) as T);
  } finally {
    connection.destroy();
  }
}

function getText(connection: Duplex, path: string): Promise<string | null> {
  return new Promise((resolve, reject) => {
    const outgoing = request({
      path,
      createConnection: () => connection,
      timeout: requestTimeoutMs,
      headers: { connection: "close" },
    });
    outgoing.once("timeout", () => outgoing.destroy(new Error("the request timed out")));
    outgoing.once("error", reject);
    outgoing.once("response", (response) => {
      text(response).then((body) => resolve(response.statusCode === 200 ? body : null), reject);
    });
    outgoing.end();
  });
}
