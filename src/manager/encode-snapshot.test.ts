import * as fc from "fast-check";
import { expect, test } from "vitest";
import { runToCompletion } from "../lib/steps.ts";
import { currentLevel } from "../model/feature-level.ts";
import type { Task } from "../model/task.ts";
import { taskStates } from "../model/task-state.ts";
import { instant } from "../model/testing/rows.ts";
import { insertRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import type { ActionGroup, Store } from "../store/types.ts";
import { decode, decodeBody, decodeStore, encodeBody, encodeStore } from "../wire/codec.ts";
import { TaskUnpacker } from "../wire/packed-tasks.ts";
import { requireManagerCandidate } from "./common/feature-levels.ts";
import { encodeSnapshotInSteps } from "./encode-snapshot.ts";
import {
  testDescription,
  testNode,
  testService,
  testServiceSpec,
  testTask,
} from "./testing/rows.ts";

const service = testService("web", testServiceSpec());
const manyTasks = 3_000;

function write(store: Store, ...groups: ActionGroup[]): void {
  const body = decodeBody(encodeBody({ proposalId: "p", at: instant(1.8e12), groups }));
  store.apply(store.view().index + 1, body);
}

function buildStore(levels: readonly (number | null)[], taskCount: number): Store {
  const store = createStore([]);
  const managers = levels.map((featureLevel, at) =>
    testNode(`m${at}`, {
      description: featureLevel === null ? null : testDescription({ featureLevel }),
      manager: { raftId: `m${at}`, address: "192.0.2.1:2377" },
    }),
  );
  const tasks = Array.from({ length: taskCount }, (_, slot) =>
    testTask(`t${slot}`, service, { slot, nodeId: "m0" }),
  );
  write(
    store,
    managers.map((node) => insertRow("nodes", node)),
    [insertRow("services", service)],
    tasks.map((task) => insertRow("tasks", task)),
  );
  return store;
}

const encodeSnapshot = (store: Store) => runToCompletion(encodeSnapshotInSteps(store));

function load(data: Uint8Array): Store {
  const store = createStore([]);
  store.load(decodeStore(data));
  return store;
}

test.each([
  { levels: [currentLevel, currentLevel], tasks: manyTasks, isPacked: true },
  { levels: [currentLevel, currentLevel], tasks: 1_000, isPacked: false },
  { levels: [currentLevel, 15], tasks: manyTasks, isPacked: false },
  { levels: [currentLevel, null], tasks: manyTasks, isPacked: false },
])("$tasks tasks on managers of the levels $levels: packed is $isPacked", (row) => {
  const store = buildStore(row.levels, row.tasks);
  const data = encodeSnapshot(store);
  // Earlier releases accept only an array.
  const { tables } = decode(data, "a snapshot") as { tables: { tasks: unknown } };
  expect(Array.isArray(tables.tasks)).toBe(!row.isPacked);
  expect(load(data).digest()).toBe(store.digest());
});

test("a swarm that packs its tasks admits no manager that cannot read them", () => {
  const view = buildStore([currentLevel], 0).view();
  expect(() => requireManagerCandidate(view, 15, "it")).toThrow("runs an earlier release");
});

test("packed tasks take a fifth of the space, and share their service's spec when loaded", () => {
  const store = buildStore([currentLevel], manyTasks);
  const data = encodeSnapshot(store);
  expect(data.length).toBeLessThan(encodeStore(store.save()).length / 5);
  const view = load(data).view();
  const specs = new Set([...view.table("tasks").all()].map(({ spec }) => spec));
  expect(specs.size).toBe(1);
  expect(specs.has(view.table("services").get("web")?.spec.task as Task["spec"])).toBe(true);
  expect(view.table("tasks").count("node", "m0")).toBe(manyTasks);
});

test("any tasks are unpacked as the plain form would have loaded them", async () => {
  const text = fc.oneof(fc.string({ unit: "grapheme" }), fc.constantFrom("a-b", "1", '"});'));
  const fields = fc.record(
    {
      serviceId: fc.constantFrom("web", "removed"),
      serviceLabels: fc.dictionary(text, text, { noNullPrototype: true }),
      spec: fc.nat(3).map((forceUpdate) => ({ ...service.spec.task, forceUpdate })),
      specVersion: fc.nat(2),
      nodeId: fc.constantFrom(null, "m0", "removed"),
      desired: fc.constantFrom(...taskStates),
      runningAt: fc.option(fc.maxSafeNat().map(instant)),
      replaces: text,
      withdrawnFrom: fc.array(text),
      pastFailures: fc.array(fc.record({ nodeId: text, at: fc.nat().map(instant) })),
      isCanary: fc.boolean(),
      // A later release can add any field.
      later: fc.dictionary(text, fc.jsonValue({ maxDepth: 1 }), { noNullPrototype: true }),
    },
    { requiredKeys: [], noNullPrototype: true },
  );
  await fc.assert(
    fc.property(fc.array(fields, { minLength: 100, maxLength: 200 }), (variants) => {
      const store = buildStore([currentLevel], manyTasks);
      write(
        store,
        variants.map((one, at) => insertRow("tasks", testTask(`t${at * 7}x`, service, one))),
      );
      const [packed, plain] = [encodeSnapshot(store), encodeStore(store.save())];
      expect(
        Buffer.compare(encodeStore(load(packed).save()), encodeStore(load(plain).save())),
      ).toBe(0);
    }),
    { numRuns: 5 },
  );
});

test("a truncated snapshot with packed tasks is refused", () => {
  const data = encodeSnapshot(buildStore([currentLevel], manyTasks));
  for (const share of [0.1, 0.5, 0.9]) {
    expect(() => load(data.subarray(0, data.length * share))).toThrow("decoding a snapshot");
  }
});

test("a stored batch keeps its meaning, and needs all its shared values", () => {
  const tasks = Buffer.from(
    "92d4724097a26964a9736572766963654964ab736572766963654e616d65ad736572766963654c6162656c73a473706563a66e6f64654964a6737461747573a1610001020304d4724191a3706964cc4640a16200010203054100",
    "hex",
  );
  const task = { serviceId: "s", serviceName: "web", serviceLabels: {}, spec: { forceUpdate: 1 } };
  const shared = ["s", "web", {}, { forceUpdate: 1 }, "n", null];
  expect(new TaskUnpacker().unpack({ shared, tasks })).toEqual([
    { id: "a", ...task, nodeId: "n", status: { pid: 70 } },
    { id: "b", ...task, nodeId: null, status: { pid: 0 } },
  ]);
  expect(() => new TaskUnpacker().unpack({ shared: shared.slice(0, 5), tasks })).toThrow(
    "a task refers to the shared value 5, which is missing",
  );
});
