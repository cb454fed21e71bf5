/** Checks that routine work reads as many rows in a large swarm as in a small one. */
import { expect, test } from "vitest";
import { present } from "../lib/assert.ts";
import { after } from "../lib/clock.ts";
import { silentLog } from "../lib/log.ts";
import { runToCompletion } from "../lib/steps.ts";
import { defaultUpdate } from "../model/defaults.ts";
import { currentLevel } from "../model/feature-level.ts";
import { aNetwork, aService } from "../model/testing/rows.ts";
import { insertRow, updateRow } from "../store/actions.ts";
import { countRowReads } from "../store/testing/row-reads.ts";
import type { Action } from "../store/types.ts";
import { requireCluster } from "./common/lookup.ts";
import { findTaskByContainer } from "./control/task-containers.ts";
import { countTasksInSteps } from "./control/task-counts.ts";
import { listUsedImages } from "./control/used-images.ts";
import { createControllerLoop } from "./controller-loop.ts";
import { createControllers } from "./controllers.ts";
import {
  comparedTasksPerFlushMax,
  membershipsPerFlushMax,
  queuedSessionsPerFlushMax,
  tasksPerSession,
  tasksPerWrite,
  writesPerProposalMax,
} from "./dispatcher/limits.ts";
import { assessServices } from "./health/service-health.ts";
import { setUp, status } from "./testing/dispatcher-fixture.ts";
import { createTestRandom } from "./testing/random.ts";
import { testDescription, testNode, testServiceSpec, testTask } from "./testing/rows.ts";

/** Each node runs one task of the service `web`, and all tasks share a network. */
async function createSwarm(size: number) {
  const fixture = setUp();
  const ids = Array.from({ length: size }, (_, at) => `w${at}`);
  const spec = testServiceSpec({ mode: { kind: "replicated", replicas: size } });
  const service = aService("web", { spec, specVersion: 1 });
  const tasks = ids.map((nodeId, at) => {
    const address = `10.0.0.${at + 2}`;
    const attachments = [{ networkId: "net", address, prefixLength: 24, mac: "", aliases: [] }];
    const running = status("running", { containerId: at.toString(16).padStart(2, "0") });
    return testTask(`t${at}`, service, { nodeId, slot: at + 1, attachments, status: running });
  });
  fixture.proposer.commit([
    insertRow("networks", aNetwork("net", { mtu: 1450 })),
    insertRow("services", service),
    ...ids.map((id) => insertRow("nodes", testNode(id))),
    ...tasks.map((task) => insertRow("tasks", task)),
  ]);
  const agents = ids.map((id) => fixture.connect(id));
  await fixture.clock.advance(20);
  return { ...fixture, agents, view: () => fixture.store.view() };
}
type Swarm = Awaited<ReturnType<typeof createSwarm>>;

async function startControllers(swarm: Swarm, except: readonly string[] = []): Promise<void> {
  const controllers = createControllers(swarm.store.view(), swarm.clock, () => new Set()).filter(
    ({ name }) => !except.includes(name),
  );
  const random = createTestRandom();
  createControllerLoop({ ...swarm, controllers, random, log: silentLog }).start();
  await swarm.clock.advance(20);
}

/** Returns work that commits a change, lets the controllers replace a task, and reads the verdict. */
async function prepareReplacement(swarm: Swarm, change: () => Action) {
  // The placement of the new task compares all nodes.
  await startControllers(swarm, ["placement"]);
  const { view, clock, proposer } = swarm;
  return async () => {
    const { size } = view().table("tasks");
    proposer.commit([change()]);
    await clock.advance(20);
    expect(view().table("tasks").size).toBe(size + 1);
    runToCompletion(assessServices(view().table("services").all(), view(), clock.now()));
    runToCompletion(countTasksInSteps(view(), ["web"]));
    runToCompletion(listUsedImages(view()));
  };
}

/** Each function prepares the swarm, and returns the work that is counted. */
const operations: Record<string, (swarm: Swarm) => Promise<() => unknown> | (() => unknown)> = {
  "a heartbeat":
    ({ agents }) =>
    () =>
      agents[0]?.deliver({ kind: "heartbeat", sequence: 1 }),
  "a join": async (swarm) => {
    const { clock, proposer, connect } = swarm;
    await startControllers(swarm);
    return async () => {
      proposer.commit([
        insertRow("nodes", testNode("new", { state: "unknown", description: null })),
      ]);
      connect("new");
      await clock.advance(20);
    };
  },
  "a new round trip of a node": async (swarm) => {
    await startControllers(swarm);
    return async () => {
      const node = present(swarm.view().table("nodes").get("w0"), "the node");
      const roundTrip = { medianMs: 40, variationMs: 5 };
      const description = { ...present(node.description, "its description"), roundTrip };
      swarm.proposer.commit([updateRow("nodes", node, { description })]);
      await swarm.clock.advance(20);
    };
  },
  "the failure of a task": (swarm) =>
    prepareReplacement(swarm, () =>
      updateRow("tasks", swarm.task("t0"), { status: status("failed") }),
    ),
  "the drain of a node": (swarm) =>
    prepareReplacement(swarm, () => {
      const node = swarm.node("w0");
      return updateRow("nodes", node, { spec: { ...node.spec, availability: "drain" } });
    }),
  "a step of a rolling update": async (swarm) => {
    const { view, proposer, clock } = swarm;
    const service = present(view().table("services").get("web"), "the service");
    const update = { ...defaultUpdate, order: "start-first" } as const;
    const spec = { ...service.spec, update, task: { ...service.spec.task, forceUpdate: 1 } };
    await startControllers(swarm, ["placement"]);
    proposer.commit([updateRow("services", service, { spec, specVersion: 2 })]);
    await clock.advance(20);
    const task = present([...view().table("tasks").by("state", "pending")][0], "the new task");
    const running = status("running", { appliedAt: clock.now() });
    return async () => {
      const { size } = view().table("tasks");
      proposer.commit([updateRow("tasks", task, { nodeId: "w0", status: running })]);
      await clock.advance(20);
      expect(view().table("tasks").size).toBe(size + 1);
    };
  },
  "a new session on a network":
    ({ connect }) =>
    () =>
      connect("w0"),
  "sending a change of one task to its network":
    ({ proposer, task, clock, agents }) =>
    async () => {
      proposer.commit([updateRow("tasks", task("t0"), { status: status("failed") })]);
      await clock.advance(20);
      expect(agents[1]?.sent.at(-1)).toMatchObject({ remove: { peers: ["net/t0"] } });
    },
  "the lookup of a container":
    ({ view }) =>
    () =>
      expect(findTaskByContainer(view(), "01")?.id).toBe("t1"),
  "repeated verdicts, counts and lists of images": ({ view, clock }) => {
    const read = (laterMs: number) => {
      const now = after(clock.now(), laterMs);
      runToCompletion(assessServices(view().table("services").all(), view(), now));
      runToCompletion(countTasksInSteps(view(), ["web"]));
      runToCompletion(listUsedImages(view()));
    };
    read(0);
    return () => read(60_000);
  },
};

test.each(Object.entries(operations))("the cost of %s does not grow", async (_name, prepare) => {
  const count = async (size: number) => countRowReads(await prepare(await createSwarm(size)));
  expect(await count(20)).toBe(await count(5));
});

test("the cost of a node's failure to the orchestrator and the verdicts does not grow", async () => {
  const count = async (size: number) => {
    const swarm = await createSwarm(size);
    swarm.dispatcher.stop(null);
    // The loss of a node of an earlier release can let the MTU change, which depends on all nodes.
    const description = testDescription({ featureLevel: currentLevel });
    swarm.proposer.commit([updateRow("nodes", swarm.node("w0"), { description })]);
    const fail = () => updateRow("nodes", swarm.node("w0"), { state: "down" });
    return countRowReads(await prepareReplacement(swarm, fail));
  };
  expect(await count(20)).toBe(await count(5));
});

test("cached verdicts and counts follow a node that goes down", async () => {
  const { view, clock, proposer, node } = await createSwarm(3);
  const countRunning = (laterMs: number) => {
    const services = view().table("services").all();
    const verdicts = runToCompletion(assessServices(services, view(), after(clock.now(), laterMs)));
    const counts = runToCompletion(countTasksInSteps(view(), ["web"]));
    return [verdicts.get("web")?.running, counts.get("web")?.running];
  };
  expect(countRunning(0)).toEqual([3, 3]);
  proposer.commit([updateRow("nodes", node("w0"), { state: "down" })]);
  expect(countRunning(5_000)).toEqual([2, 2]);
});

test("a node that connects before a change is sent gets the current peers", async () => {
  const { proposer, task, connect, agents } = await createSwarm(3);
  proposer.commit([updateRow("tasks", task("t0"), { status: status("failed") })]);
  const first = connect("w1").sent.find((message) => message.kind === "assign-all");
  expect(first?.set.peers.map(({ key }) => key)).toEqual(["net/t1", "net/t2"]);
  expect(agents[2]?.sent.at(-1)).toMatchObject({ remove: { peers: ["net/t0"] } });
});

test("a change to a network reaches its nodes in batches", async () => {
  const { proposer, view, clock, agents } = await createSwarm(queuedSessionsPerFlushMax + 1);
  const countInformed = () =>
    agents.filter(({ sent }) => sent.at(-1)?.kind === "assign-diff").length;
  const network = present(view().table("networks").get("net"), "the network");
  proposer.commit([updateRow("networks", network, { mtu: 1400 })]);
  await clock.runUntil(() => countInformed() > 0, 100);
  expect(countInformed()).toBe(queuedSessionsPerFlushMax);
  expect(await clock.runUntil(() => countInformed() === agents.length, 100)).toBe(true);
});

test("changes to the tasks of many nodes, and to the swarm, are sent in batches", async () => {
  const { proposer, view, clock, agents } = await createSwarm(membershipsPerFlushMax + 1);
  const countInformed = (kind: string) =>
    agents.filter(({ sent }) => sent.slice(alreadySent).some((one) => one.kind === kind)).length;
  const alreadySent = Math.max(...agents.map(({ sent }) => sent.length));
  proposer.commit([
    updateRow("clusters", requireCluster(view()), { dataPathPort: 4790 }),
    ...[...view().table("tasks").all()].map((task) =>
      updateRow("tasks", task, { desired: "ready" }),
    ),
  ]);
  await clock.runUntil(() => countInformed("membership") > 0, 100);
  expect(countInformed("membership")).toBe(membershipsPerFlushMax);
  expect(countInformed("assign-diff")).toBe(
    Math.ceil(comparedTasksPerFlushMax / (tasksPerSession + 1)),
  );
  await clock.advance(20);
  expect(["membership", "assign-diff"].map(countInformed)).toEqual([agents.length, agents.length]);
});

test("nodes with many tasks that fail together are marked down in separate entries", async () => {
  const { proposer, store, clock, newDispatcher } = setUp();
  const service = aService("web");
  const tasks = Array.from({ length: 2 * tasksPerWrite * writesPerProposalMax }, (_, at) =>
    testTask(`t${at}`, service, { slot: at + 1, nodeId: `n${1 + (at % 2)}` }),
  );
  proposer.commit(tasks.map((task) => insertRow("tasks", task)));
  newDispatcher().start();
  const { length } = proposer.entries;
  await clock.advance(60_000);
  expect(store.view().table("nodes").count("unready", "yes")).toBe(2);
  expect(proposer.entries.slice(length).map((groups) => groups.length)).toEqual([1, 1]);
});
