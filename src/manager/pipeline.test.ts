// Checks that new tasks are created, allocated and placed in one write, and that they are still placed
// correctly if that write is impossible or fails. The tests run the leader's real controllers on one store.
import { expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import { present } from "../lib/assert.ts";
import { silentLog } from "../lib/log.ts";
import type { ServiceSpec } from "../model/service.ts";
import { aNetwork } from "../model/testing/rows.ts";
import { insertRow, updateRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import type { ActionGroup, Committed } from "../store/types.ts";
import { allocatorController } from "./allocator/allocator.ts";
import { type Controller, noChange } from "./common/controller.ts";
import { type ControllerLoopOptions, createControllerLoop } from "./controller-loop.ts";
import { groupsPerEntryMax, jsonBytesPerEntryMax, mergeMsMax, sliceMsMax } from "./loop-limits.ts";
import { orchestratorControllers } from "./orchestrator/controllers.ts";
import { placementController } from "./placement/placement.ts";
import { createTestClock } from "./testing/clock.ts";
import { createTestProposer } from "./testing/proposer.ts";
import { createTestRandom } from "./testing/random.ts";
import {
  testCluster,
  testNode,
  testService,
  testServiceSpec,
  testTaskSpec,
} from "./testing/rows.ts";

const nodeIds = ["n1", "n2", "n3", "n4", "n5"];
const networks = [{ target: "net", aliases: [] }];

async function setUp(options: Partial<ControllerLoopOptions> = {}) {
  const clock = createTestClock();
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, clock);
  /** The entries of the controllers. Each is committed once `gate.opens` has resolved. */
  const entries: (readonly ActionGroup[])[] = [];
  const gate = { opens: Promise.resolve() };
  const loop = createControllerLoop({
    store,
    proposer: {
      async propose(groups) {
        entries.push(groups);
        await gate.opens;
        return await proposer.propose(groups);
      },
    },
    clock,
    random: createTestRandom(),
    log: silentLog,
    controllers: [...orchestratorControllers, allocatorController, placementController],
    ...options,
  });
  const network = aNetwork("net", {
    subnet: "10.0.0.0/16",
    gateway: "10.0.0.1",
    cursor: "10.0.0.1",
  });
  proposer.commit([insertRow("clusters", testCluster()), insertRow("networks", network)]);
  for (const id of nodeIds) proposer.commit([insertRow("nodes", testNode(id))]);
  loop.start();
  await clock.advance(0);
  const tasks = () => [...store.view().table("tasks").all()];
  const assigned = () => tasks().filter(({ status }) => status.state === "assigned");
  return {
    clock,
    store,
    proposer,
    loop,
    entries,
    tasks,
    countByNode: () => nodeIds.map((id) => assigned().filter(({ nodeId }) => nodeId === id).length),
    countAddresses: () =>
      new Set(tasks().flatMap(({ attachments }) => attachments.map(({ address }) => address))).size,
    async create(name: string, replicas: number, task: Partial<ServiceSpec["task"]> = {}) {
      const mode = { kind: "replicated", replicas } as const;
      const spec = testServiceSpec({ name, mode, task: testTaskSpec(task) });
      proposer.commit([insertRow("services", testService(name, spec))]);
      await clock.advance(0);
    },
    /** Keeps all entries in flight until the returned function is called. */
    delayCommits() {
      let open = () => {};
      gate.opens = new Promise((resolve) => (open = resolve));
      return async () => {
        open();
        await clock.advance(0);
      };
    },
  };
}

test.each([
  ["without networks", [], 0],
  ["on a network", networks, 50],
])("50 tasks %s are created and assigned in one entry", async (_, networks, addresses) => {
  const t = await setUp();
  await t.create("web", 50, { networks });
  expect(t.countByNode()).toEqual([10, 10, 10, 10, 10]);
  expect(t.countAddresses()).toBe(addresses);
  expect(t.entries).toHaveLength(1);
  expect(t.loop.isIdle()).toBe(true);
});

test("a task without room is created with its reason", async () => {
  const t = await setUp();
  await t.create("web", 6, { reservations: { nanoCpus: 3e9, memoryBytes: 0 } });
  expect(t.countByNode()).toEqual([1, 1, 1, 1, 1]);
  expect(t.tasks().flatMap(({ status }) => status.error ?? [])).toEqual([
    "no suitable node (insufficient resources on 5 nodes)",
  ]);
  expect(t.entries).toHaveLength(1);
});

test.each([
  ["are too many", 2 * groupsPerEntryMax + 4, 0],
  ["are too large", 10, jsonBytesPerEntryMax / 8],
])("tasks that %s for one entry are placed in several", async (_, replicas, bytes) => {
  const t = await setUp();
  const container = { ...testTaskSpec().container, env: [`A=${"x".repeat(bytes)}`] };
  await t.create("web", replicas, { container });
  expect(t.countByNode()).toEqual(nodeIds.map(() => replicas / 5));
  for (const entry of t.entries) {
    expect(entry.length).toBeLessThanOrEqual(groupsPerEntryMax);
    expect(JSON.stringify(entry).length).toBeLessThan(jsonBytesPerEntryMax + groupsPerEntryMax * 2);
  }
});

test.each([
  ["a merged entry", 5],
  ["an entry of the scheduler", groupsPerEntryMax + 2],
])("room and addresses are not given out again while %s is in flight", async (_, replicas) => {
  let commit = async () => {};
  const t = await setUp({
    admits(group) {
      const assigns = (action: ActionGroup[number]) =>
        action.kind === "put" && action.table === "tasks" && action.row.nodeId !== null;
      if (!isDelayed && group.some(assigns)) [isDelayed, commit] = [true, t.delayCommits()];
      return true;
    },
  });
  let isDelayed = false;
  const task = { networks, reservations: { nanoCpus: 3e9, memoryBytes: 0 } };
  await t.create("first", replicas, task);
  await t.create("second", 5, task);
  expect(t.countByNode()).toEqual([0, 0, 0, 0, 0]);
  await commit();
  expect(t.countByNode()).toEqual([1, 1, 1, 1, 1]);
  expect(t.countAddresses()).toBe(replicas + 5);
  expect(t.loop.isIdle()).toBe(true);
});

test("a conflict writes nothing of a merged entry, and its decisions are then proposed apart", async () => {
  const t = await setUp();
  const commit = t.delayCommits();
  await t.create("web", 5, { networks });
  const network = present(t.store.view().table("networks").get("net"), "the network");
  t.proposer.commit([updateRow("networks", network, { cursor: "10.0.7.0" })]);
  await commit();
  expect(t.entries.map((entry) => entry.length)).toEqual([1, 6, 1, 5]);
  expect(t.countByNode()).toEqual([1, 1, 1, 1, 1]);
  for (const { attachments } of t.tasks()) expect(attachments[0]?.address).toMatch(/^10\.0\.7\./);
});

test("a new leader does not repeat the tasks of a merged entry that is committed late", async () => {
  const t = await setUp();
  const commit = t.delayCommits();
  await t.create("web", 5, { networks });
  t.loop.stop();
  await commit();
  t.loop.start();
  await t.clock.advance(0);
  expect(t.countByNode()).toEqual([1, 1, 1, 1, 1]);
  expect(t.entries).toHaveLength(1);
});

test.each([
  ["a pass that pauses still writes one entry", sliceMsMax / 5, 1],
  ["a long pass does not keep back its new tasks", mergeMsMax, 2],
])("%s", async (_, msPerReading, entryCount) => {
  let elapsedMs = 0;
  const t = await setUp({ stopwatch: () => (elapsedMs += msPerReading) });
  await t.clock.advance(100);
  await t.create("web", 5);
  await t.clock.advance(100);
  expect(t.countByNode()).toEqual([1, 1, 1, 1, 1]);
  expect(t.entries).toHaveLength(entryCount);
});

test("a key whose entry is applied together with a user's write is reconciled in the same pass", async () => {
  const order: string[] = [];
  const proposals: (() => void)[] = [];
  const controller: Controller = {
    name: "two-steps",
    keysForChange: ({ table, after }) => (table === "nodes" && after !== null ? [after.id] : []),
    keysAtStart: () => [],
    reconcile(id, view) {
      const node = present(view.table("nodes").get(id), "the node");
      order.push(`${id} ${node.stateMessage}`);
      if (id !== "first" || node.stateMessage === "written") return noChange;
      return { groups: [[updateRow("nodes", node, { stateMessage: "written" })]], requeueAt: null };
    },
  };
  const propose = (groups: readonly ActionGroup[]) =>
    new Promise<Committed>((resolve) =>
      proposals.push(() => resolve(t.proposer.commit(...groups))),
    );
  const t = await setUp({ controllers: [controller], proposer: { propose } });
  t.proposer.commit([insertRow("nodes", testNode("first", { stateMessage: "new" }))]);
  await t.clock.advance(0);
  for (const apply of proposals) apply();
  t.proposer.commit([insertRow("nodes", testNode("second", { stateMessage: "new" }))]);
  order.length = 0;
  await Promise.resolve();
  expect(order).not.toEqual(["second new"]);
  await t.clock.advance(0);
  expect(order.toSorted()).toEqual(["first written", "second new"]);
});
