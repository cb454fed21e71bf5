/** Reads task usage and events from the nodes, and keeps their samplers running. */

import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { json } from "node:stream/consumers";
import { type DashboardBackend, taskEventsPath, taskUsagePath } from "../../backend/system.ts";
import type { NodeQueries } from "../../dashboard/activity.ts";
import { openEngineConnection } from "../../io/cluster/client.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import { dialNode } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { featureLevels, isBelowLevel } from "../../model/feature-level.ts";
import type { Node } from "../../model/node.ts";
import { samplingLeaseMs } from "./usage-sampler.ts";

const requestTimeoutMs = 5_000;
const concurrentRequestsMax = 16;
/** The interval at which the manager checks for nodes whose sampling must be started or extended. */
const renewalCheckIntervalMs = 10_000;
const renewalIntervalMs = samplingLeaseMs / 3;

type Swarm = Pick<SwarmNode, "managerOrNull" | "state" | "identity" | "state">;

export function createNodeQueries(swarm: Swarm, local: DashboardBackend): NodeQueries {
  const semaphore = new Semaphore(concurrentRequestsMax);
  const isLocal = ({ id }: Node) => id === swarm.state()?.nodeId;
  return {
    readTaskUsage: async (node, serviceId) =>
      isLocal(node)
        ? local.readTaskUsage(serviceId)
        : await semaphore.run(() => getJson(swarm, node, `${taskUsagePath}?service=${serviceId}`)),
    readTaskEvents: (node) =>
      isLocal(node)
        ? local.readTaskEvents()
        : semaphore.run(() => getJson(swarm, node, taskEventsPath)),
  };
}

/** Keeps all ready nodes sampling while this manager has a dashboard. Returns a function that stops it. */
export function keepNodesSampling(
  swarm: Swarm,
  queries: NodeQueries,
  clock: Clock,
  isNeeded: () => boolean,
): () => void {
  let renewals = new Map<string, number>();
  let cancel = () => {};
  const renew = () => {
    const now = clock.now();
    const previous = renewals;
    renewals = new Map();
    const manager = isNeeded() ? swarm.managerOrNull() : null;
    for (const node of manager?.store.view().table("nodes").all() ?? []) {
      if (node.state !== "ready") continue;
      const renewedAt = previous.get(node.id) ?? 0;
      const isDue = Math.abs(now - renewedAt) >= renewalIntervalMs;
      renewals.set(node.id, isDue ? now : renewedAt);
      // The lease outlasts two failed renewals, and the usage page names an unreachable node.
      if (isDue) queries.readTaskUsage(node, "").catch(() => {});
    }
    cancel = clock.wakeAt(after(now, renewalCheckIntervalMs), renew);
  };
  renew();
  return () => cancel();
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
