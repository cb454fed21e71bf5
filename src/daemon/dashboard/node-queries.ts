/** Reads task events from the nodes. */

import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { json } from "node:stream/consumers";
import { type DashboardBackend, taskEventsPath } from "../../backend/system.ts";
import type { NodeQueries } from "../../dashboard/activity.ts";
import { openEngineConnection } from "../../io/cluster/client.ts";
import { failure } from "../../lib/errors.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import { dialNode } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { featureLevels, isBelowLevel } from "../../model/feature-level.ts";
import type { Node } from "../../model/node.ts";

const requestTimeoutMs = 5_000;
const concurrentRequestsMax = 16;

type Swarm = Pick<SwarmNode, "managerOrNull" | "state" | "identity" | "state">;

export function createNodeQueries(swarm: Swarm, local: DashboardBackend): NodeQueries {
  const semaphore = new Semaphore(concurrentRequestsMax);
  const isLocal = ({ id }: Node) => id === swarm.state()?.nodeId;
  return {
    readTaskEvents: (node) =>
      isLocal(node)
        ? local.readTaskEvents()
        : semaphore.run(() => getJson(swarm, node, taskEventsPath)),
  };
}

async function getJson<T>(swarm: Swarm, node: Node, path: string): Promise<T> {
  const outdated = () => failure("unavailable", "it runs an earlier release");
  if (node.state === "down") throw failure("unavailable", "it is down");
  if (isBelowLevel(node, featureLevels.delivery)) throw outdated();
  const connection = await openEngineConnection(
    dialNode(swarm.state(), node),
    swarm.identity(),
    node.id,
  );
  try {
    const outgoing = request({
      path,
      createConnection: () => connection,
      signal: AbortSignal.timeout(requestTimeoutMs),
      headers: { connection: "close" },
    });
    // An error after the headers also fails the reading of the body.
    outgoing.on("error", () => {});
    const [response] = (await once(outgoing.end(), "response")) as [IncomingMessage];
    if (response.statusCode === 200) return (await json(response)) as T;
    throw failure("unavailable", `it responded with status ${response.statusCode}`);
  } finally {
    connection.destroy();
  }
}
