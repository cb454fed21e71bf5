// Checks that a sticky slot only ever runs on one node, whatever happens to its service and that
// node.
import { expect, test } from "vitest";
import type { ServiceSpec } from "../../model/service.ts";
import { removeRow } from "../../store/actions.ts";
import { type ClusterFixture, createClusterFixture } from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

const second = 1_000;
const specOf = (replicas: number, version = 0): ServiceSpec =>
  testServiceSpec({
    labels: { "shoal.placement.sticky": "true" },
    mode: { kind: "replicated", replicas },
    task: testTaskSpec({ forceUpdate: version }),
  });
/** Returns each slot with its node, such as `1 n2`. */
const slotNodes = (world: ClusterFixture): string[] =>
  world
    .running("db")
    .map(({ slot, nodeId }) => `${slot} ${nodeId}`)
    .sort();

async function worldOf(replicas: number): Promise<ClusterFixture> {
  const world = createClusterFixture(orchestratorControllers);
  world.addNodes("n1", "n2", "n3");
  world.createService("db", specOf(replicas));
  await world.clock.advance(second);
  return world;
}

test("slots keep their nodes after an update and after scaling to zero and back", async () => {
  const world = await worldOf(2);
  const before = slotNodes(world);
  expect(before).toHaveLength(2);
  world.updateService("db", specOf(2, 1));
  await world.clock.advance(20 * second);
  expect(slotNodes(world)).toEqual(before);
  world.updateService("db", specOf(0, 1));
  await world.clock.advance(second);
  // In the meantime, other tasks fill the emptier nodes.
  world.createService(
    "web",
    testServiceSpec({ name: "other", mode: { kind: "replicated", replicas: 5 } }),
  );
  await world.clock.advance(second);
  world.updateService("db", specOf(2, 1));
  await world.clock.advance(20 * second);
  expect(slotNodes(world)).toEqual(before);
});

test.each([
  ["down", { state: "down" }, { state: "ready" }],
  [
    "drained",
    { spec: { name: "", labels: {}, role: "worker", availability: "drain" } },
    { spec: { name: "", labels: {}, role: "worker", availability: "active" } },
  ],
] as const)("a slot whose node is %s waits for it", async (_what, lost, back) => {
  const world = await worldOf(3);
  const before = slotNodes(world);
  world.setNode("n2", lost);
  await world.clock.advance(60 * second);
  expect(world.running("db").filter(({ desired }) => desired === "running")).toHaveLength(2);
  const made = world.tasks("db").length;
  expect(made).toBe(4);
  world.setNode("n2", back);
  await world.clock.advance(60 * second);
  expect(slotNodes(world)).toEqual(before);
});

test("removing a node releases its slot", async () => {
  const world = await worldOf(3);
  world.setNode("n2", { state: "down" });
  await world.clock.advance(second);
  world.proposer.commit([removeRow("nodes", world.node("n2"))]);
  await world.clock.advance(60 * second);
  const running = world.running("db").filter(({ nodeId }) => nodeId !== "n2");
  expect(running.map(({ slot }) => slot).sort()).toEqual([1, 2, 3]);
});
