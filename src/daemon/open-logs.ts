/** Connects the log archive to this node's engine, agent and swarm. */

import { hostname } from "node:os";
import { join } from "node:path";
import type { Engine } from "../engine/engine.ts";
import { NodeLogs } from "../features/logs/node/node-logs.ts";
import { openEngineConnection } from "../io/cluster/client.ts";
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import { type AssignedTask, clusterPaths } from "../wire/session.ts";
import { readScarcerSpace } from "./adapters/disk-usage/measure.ts";

export async function openLogs(options: {
  readonly dataRoot: string;
  readonly engine: Engine;
  readonly swarm: () => SwarmNode;
  readonly findTask: (taskId: string) => AssignedTask | undefined;
  readonly clock: Clock;
  readonly log: Log;
}): Promise<NodeLogs> {
  const { dataRoot, engine, swarm, findTask, clock, log } = options;
  const logs = new NodeLogs({
    root: join(dataRoot, "logs"),
    containers: () => engine.list(),
    findTask,
    membership: () => swarm().state(),
    hostname,
    readSpace: () => readScarcerSpace(dataRoot),
    connect: ({ address, nodeId }) =>
      openEngineConnection(address, swarm().identity(), nodeId, clusterPaths.logCopy),
    clock,
    log: log.child({ part: "logs" }),
  });
  await logs.loadAssignment();
  return logs;
}
