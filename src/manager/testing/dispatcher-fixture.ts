/** A test fixture with a dispatcher and agents that connect to it. */

import { controlFeatures } from "../../features/control-features.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { silentLog } from "../../lib/log.ts";
import { Timeouts } from "../../lib/timeouts.ts";
import type { Node } from "../../model/node.ts";
import type { Service } from "../../model/service.ts";
import type { Task, TaskStatus } from "../../model/task.ts";
import type { TaskState } from "../../model/task-state.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { Store } from "../../store/types.ts";
import type { ToAgent, ToManager } from "../../wire/session.ts";
import { createDispatcher, type Dispatcher } from "../dispatcher/dispatcher.ts";
import { createTestChannel, type TestChannelPair } from "./channel.ts";
import { createTestClock, type TestClock } from "./clock.ts";
import { createTestProposer, type TestProposer } from "./proposer.ts";
import { createTestRandom } from "./random.ts";
import { testCluster, testDescription, testNode, testServiceSpec, testTask } from "./rows.ts";

/** The service that the tasks in these tests belong to. */
export const service: Pick<Service, "id" | "spec" | "specVersion"> = {
  id: "web",
  spec: testServiceSpec(),
  specVersion: 1,
};
export type Pair = TestChannelPair<ToAgent, ToManager>;

export interface DispatcherFixture {
  readonly clock: TestClock;
  readonly store: Store;
  readonly proposer: TestProposer;
  readonly dispatcher: Dispatcher;
  /** Creates another dispatcher on the same store, as a new leader would. */
  readonly newDispatcher: () => Dispatcher;
  readonly node: (id: string) => Node;
  readonly task: (id: string) => Task;
  readonly addTask: (id: string, nodeId: string, state?: TaskState) => void;
  readonly connect: (
    nodeId: string,
    hello?: Partial<Extract<ToManager, { kind: "hello" }>>,
    to?: Dispatcher,
  ) => Pair;
}

/**
 * Creates a running dispatcher with its own store and two nodes: the worker `n1` and the manager
 * `n2`.
 */
export function setUp(slowdown = 1): DispatcherFixture {
  const clock = createTestClock();
  const timeouts = new Timeouts(clock, slowdown);
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, clock);
  proposer.commit(
    [insertRow("clusters", testCluster())],
    [insertRow("nodes", testNode("n1"))],
    [insertRow("nodes", testNode("n2", { manager: { raftId: "r2", address: "192.0.2.2:2377" } }))],
  );
  const newDispatcher = () =>
    createDispatcher({
      store,
      proposer,
      clock,
      random: createTestRandom(),
      log: silentLog,
      timeouts,
    });
  const dispatcher = newDispatcher();
  dispatcher.start();
  const node = (id: string) => {
    const found = store.view().table("nodes").get(id);
    if (found === undefined) throw new Error(`no node ${id}`);
    return found;
  };
  const task = (id: string): Task => {
    const found = store.view().table("tasks").get(id);
    if (found === undefined) throw new Error(`no task ${id}`);
    return found;
  };
  const addTask = (id: string, nodeId: string, state: TaskState = "assigned"): void => {
    const row = testTask(id, service, { nodeId });
    proposer.commit([insertRow("tasks", { ...row, status: { ...row.status, state } })]);
  };
  /** Connects an agent and sends its hello. */
  const connect = (
    nodeId: string,
    hello: Partial<Extract<ToManager, { kind: "hello" }>> = {},
    to = dispatcher,
  ): Pair => {
    const pair = createTestChannel<ToAgent, ToManager>();
    to.accept(pair.channel, { nodeId, role: "worker", address: "192.0.2.7" });
    pair.deliver({
      kind: "hello",
      version: 1,
      nodeId,
      description: testDescription({ hostname: nodeId }),
      clusterAddress: "0.0.0.0:2377",
      statuses: [],
      ...hello,
    });
    return pair;
  };
  return { clock, store, proposer, dispatcher, newDispatcher, node, task, addTask, connect };
}
export const status = (state: TaskState, changed: Partial<TaskStatus> = {}): TaskStatus => ({
  state,
  message: state,
  error: null,
  exitCode: null,
  containerId: null,
  pid: 0,
  at: 1 as InstantMs,
  appliedAt: null,
  ...changed,
});

/** Sends heartbeats for the given time, as an agent does. */
export async function sendHeartbeats(
  fixture: DispatcherFixture,
  pairs: readonly Pair[],
  forMs: number,
): Promise<void> {
  for (let ms = 0; ms < forMs; ms += 500) {
    for (const pair of pairs) pair.deliver({ kind: "heartbeat", sequence: ms });
    await fixture.clock.advance(500);
  }
}
