/**
 * Checks that a simulated node loss predicts the real outcome. For each seed, the loss is simulated
 * on a copy and then applied to a test cluster.
 */
import { describe, expect, test } from "vitest";
import { runToCompletion } from "../lib/steps.ts";
import type { ServiceSpec } from "../model/service.ts";
import { allocatorController } from "./allocator/allocator.ts";
import {
  keepsMajority,
  type NodeLossSimulationOptions,
  simulateNodeLoss,
} from "./node-loss-simulation.ts";
import { orchestratorControllers } from "./orchestrator/controllers.ts";
import { placementController } from "./placement/placement.ts";
import { type ClusterFixture, createClusterFixture } from "./testing/cluster-fixture.ts";
import { createTestRandom } from "./testing/random.ts";
import { testNode, testServiceSpec, testTaskSpec } from "./testing/rows.ts";
import {
  disconnectNodes,
  firstServingTask,
  specWith,
  upgradedSwarmWith,
  volume,
} from "./testing/silence-fixture.ts";

const nodes = ["n1", "n2", "n3", "n4", "n5"];

async function worldWith(seed: number, specs: readonly ServiceSpec[]): Promise<ClusterFixture> {
  const world = createClusterFixture(orchestratorControllers, seed, 5, [
    allocatorController,
    placementController,
  ]);
  world.addNodes(...nodes);
  for (const spec of specs) world.createService(spec.name, spec);
  await world.clock.advance(10_000);
  return world;
}
const tried = (world: ClusterFixture, ...lost: readonly string[]) =>
  simulate(world, { lostNodeIds: new Set(lost), losesLeader: false });
const simulate = (world: ClusterFixture, loss: Omit<NodeLossSimulationOptions, "now" | "random">) =>
  runToCompletion(
    simulateNodeLoss(world.store.view(), {
      ...loss,
      now: world.clock.now(),
      random: createTestRandom(99),
    }),
  );
const replicated = (name: string, replicas: number, memoryBytes = 0) =>
  testServiceSpec({
    name,
    mode: { kind: "replicated", replicas },
    task: testTaskSpec({ reservations: { nanoCpus: 0, memoryBytes } }),
  });

test("a drain moves the tasks without waiting for missed heartbeats", async () => {
  const world = await worldWith(1, [replicated("web", 5)]);
  const outcomes = simulate(world, {
    lostNodeIds: new Set(["n1"]),
    losesLeader: true,
    isDrain: true,
  });
  expect(outcomes).toMatchObject([{ fromNodeId: "n1", toNodeId: expect.stringMatching(/n[2-5]/) }]);
  expect(outcomes[0]?.afterMs).toBeLessThan(10_000);
});

test.each([
  ["30s", { afterMs: expect.closeTo(36_000, -3), reason: "" }],
  ["wait", { afterMs: null, reason: expect.stringContaining("shoal node fence") }],
])("the forecast for shoal.exclusive=%s includes its wait", async (mode, expected) => {
  const cluster = await upgradedSwarmWith(testServiceSpec({ labels: { "shoal.exclusive": mode } }));
  expect(tried(cluster, firstServingTask(cluster).nodeId ?? "")).toMatchObject([expected]);
});

test.each([
  ["drain", true, 0],
  ["loss", false, 300_000],
])(
  "the %s of a node that is down names the data that a waiting task loses",
  async (_name, isDrain, afterMs) => {
    const cluster = await upgradedSwarmWith(specWith([volume("data")]));
    const fromNodeId = firstServingTask(cluster).nodeId ?? "";
    disconnectNodes(cluster, fromNodeId);
    await cluster.clock.advance(10_000);
    expect(
      simulate(cluster, { lostNodeIds: new Set([fromNodeId]), losesLeader: false, isDrain }),
    ).toMatchObject([{ fromNodeId, afterMs: expect.closeTo(afterMs, -4), volumes: ["data"] }]);
  },
);

describe.each([1, 2, 3, 4])("seed %i", (seed) => {
  test("tasks move to the predicted nodes", async () => {
    const world = await worldWith(seed, [replicated("web", 7 + seed), replicated("big", 3, 3e9)]);
    const index = world.store.view().index;
    const before = world.running("web").filter(({ nodeId }) => nodeId === "n2");
    const foretold = tried(world, "n2");
    expect(world.store.view().index, "nothing is written").toBe(index);
    expect(foretold.length).toBeGreaterThanOrEqual(before.length);
    world.offlineNodes.add("n2");
    await world.clock.advance(3_000);
    world.setNode("n2", { state: "down" });
    await world.clock.advance(60_000);
    for (const service of ["web", "big"]) {
      const took = world
        .tasks(service)
        .filter(({ desired, nodeId }) => desired === "running" && nodeId !== "n2")
        .filter(({ meta }) => meta.createdAt > world.clock.now() - 63_000)
        .map(({ slot, nodeId }) => `${service}.${slot} ${nodeId}`);
      const said = foretold
        .filter(({ name }) => name.startsWith(`${service}.`))
        .map(({ name, toNodeId }) => `${name} ${toNodeId}`);
      expect(said.sort()).toEqual(took.sort());
    }
    expect(foretold.every(({ afterMs }) => (afterMs ?? 0) >= 3_000)).toBe(true);
  });
});

test("tasks that no longer fit are reported with the reason, and a global task is lost with its node", async () => {
  const world = await worldWith(1, [
    replicated("big", 5, 5e9),
    testServiceSpec({ name: "agent", mode: { kind: "global" } }),
  ]);
  const foretold = tried(world, "n1", "n2");
  const big = foretold.filter(({ name }) => name.startsWith("big."));
  expect(big).toHaveLength(2);
  for (const task of big) {
    expect(task).toMatchObject({ toNodeId: null, afterMs: null });
    expect(task.reason).toMatch(/no suitable node \(insufficient resources on 3 nodes/);
  }
  expect(foretold.filter(({ name }) => name === "agent").map(({ reason }) => reason)).toEqual([
    "its service runs once on each node",
    "its service runs once on each node",
  ]);
});

test("only voting managers count toward the quorum", () => {
  const managers = ["a", "b", "c"].map((id) => ({
    ...testNode(id, { manager: { raftId: `r${id}`, address: "" } }),
    meta: { version: 1, createdAt: 0, updatedAt: 0 },
  })) as unknown as Parameters<typeof keepsMajority>[0];
  const voters = ["ra", "rb", "rc"];
  expect(keepsMajority(managers, voters, new Set(["a"]))).toBe(true);
  expect(keepsMajority(managers, voters, new Set(["a", "b"]))).toBe(false);
});

test("a cluster with more keys than fit in one pass is simulated to the end", async () => {
  const world = await worldWith(1, [replicated("web", 5)]);
  world.addNodes(...Array.from({ length: 2_100 }, (_, at) => `more${at}`));
  expect(tried(world, "n2")).toHaveLength(1);
});
