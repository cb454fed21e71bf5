/** A dispatcher for a simulated cluster, with agents that only send heartbeats. */
import { present } from "../../lib/assert.ts";
import { after } from "../../lib/clock.ts";
import { silentLog } from "../../lib/log.ts";
import { Timeouts } from "../../lib/timeouts.ts";
import { sessionVersion, type ToAgent, type ToManager } from "../../wire/session.ts";
import { createDispatcher, type Dispatcher } from "../dispatcher/dispatcher.ts";
import { createTestChannel } from "./channel.ts";
import type { ClusterFixture } from "./cluster-fixture.ts";
import type { Pair } from "./dispatcher-fixture.ts";
import { createTestRandom } from "./random.ts";

export interface RouteLeader {
  readonly dispatcher: Dispatcher;
  agent(nodeId: string): Pair;
  stop(): void;
}

export function startLeader(cluster: ClusterFixture, nodeIds: readonly string[]): RouteLeader {
  const { store, proposer, clock } = cluster;
  const timeouts = new Timeouts(clock, 1);
  const random = createTestRandom(3);
  const dispatcher = createDispatcher({ store, proposer, clock, random, log: silentLog, timeouts });
  dispatcher.start();
  const agents = new Map(nodeIds.map((id) => [id, createTestChannel<ToAgent, ToManager>()]));
  for (const [nodeId, { channel, deliver, closed }] of agents) {
    dispatcher.accept(channel, { nodeId, role: "worker", address: "192.0.2.7" });
    const description = present(cluster.node(nodeId).description, "a node's description");
    const hello = { version: sessionVersion, clusterAddress: "0.0.0.0:2377", statuses: [] };
    deliver({ kind: "hello", nodeId, description, ...hello });
    const beat = (sequence: number) => {
      deliver({ kind: "heartbeat", sequence });
      if (closed() === null) clock.wakeAt(after(clock.now(), 500), () => beat(sequence + 1));
    };
    beat(0);
  }
  return {
    dispatcher,
    agent: (nodeId) => present(agents.get(nodeId), `the agent of ${nodeId}`),
    stop: () => dispatcher.stop("not-leader"),
  };
}
