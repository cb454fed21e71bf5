import { describe, expect, test } from "vitest";
import {
  type ClusterFixture,
  createClusterFixture,
  healthyPlan,
} from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

function worldOf(...nodes: readonly string[]): ClusterFixture {
  const world = createClusterFixture(orchestratorControllers);
  world.addNodes(...nodes);
  return world;
}
const replicas = (count: number) => ({ kind: "replicated", replicas: count }) as const;
const slotsOf = (world: ClusterFixture): number[] =>
  world
    .running("web")
    .map(({ slot }) => slot)
    .sort((a, b) => a - b);

describe("a replicated service", () => {
  test("gets slots numbered from 1, all created in one entry", async () => {
    const world = worldOf("n1", "n2");
    world.createService("web", testServiceSpec({ mode: replicas(50) }));
    const entries = world.proposer.entries.length;
    await world.clock.advance(0);
    // One entry creates the tasks, and another places them.
    expect(world.proposer.entries.length - entries).toBe(2);
    await world.clock.advance(1_000);
    expect(slotsOf(world)).toEqual(Array.from({ length: 50 }, (_, index) => index + 1));
    expect(world.loop.isIdle()).toBe(true);
  });

  test("scales down to balanced nodes and up into the freed slots", async () => {
    const world = worldOf("n1", "n2", "n3");
    const spec = testServiceSpec({ mode: replicas(9) });
    world.createService("web", spec);
    await world.clock.advance(1_000);
    world.updateService("web", { ...spec, mode: replicas(3) });
    await world.clock.advance(1_000);
    expect(new Set(world.running("web").map(({ nodeId }) => nodeId)).size).toBe(3);
    expect(world.tasks("web")).toHaveLength(3);
    world.updateService("web", { ...spec, mode: replicas(5) });
    await world.clock.advance(1_000);
    expect(slotsOf(world)).toHaveLength(5);
    expect(world.service("web").updateStatus).toBeNull();
  });

  test("does not start a slot again before its removed task has stopped", async () => {
    const world = worldOf("n1");
    world.plan = { ...healthyPlan, stopMs: () => 8_000 };
    const spec = testServiceSpec({ mode: replicas(2) });
    world.createService("web", spec);
    await world.clock.advance(1_000);
    world.updateService("web", { ...spec, mode: replicas(1) });
    await world.clock.advance(100);
    world.updateService("web", { ...spec, mode: replicas(2) });
    await world.clock.advance(20_000);
    expect(slotsOf(world)).toEqual([1, 2]);
    expect([...world.maxRunningBySlot.values()]).toEqual([1, 1]);
  });

  test("ends a replaced task that never had a node", async () => {
    const world = worldOf("n1");
    const { availability, ...rest } = world.node("n1").spec;
    world.setNode("n1", { spec: { ...rest, availability: "pause" } });
    const spec = testServiceSpec({ mode: replicas(1) });
    world.createService("web", spec);
    await world.clock.advance(1_000);
    const [waiting] = world.tasks("web");
    expect(waiting?.status.state).toBe("pending");
    world.setNode("n1", { spec: { ...rest, availability } });
    world.updateService("web", { ...spec, task: testTaskSpec({ forceUpdate: 1 }) });
    await world.clock.advance(10_000);
    expect(world.running("web")).toHaveLength(1);
    const old = world.tasks("web").find(({ nodeId }) => nodeId === null);
    expect(old).toMatchObject({ desired: "shutdown", status: { state: "shutdown", error: null } });
  });

  test("immediately moves the tasks of a node that is down", async () => {
    const world = worldOf("n1", "n2");
    world.createService("web", testServiceSpec({ mode: replicas(4) }));
    await world.clock.advance(1_000);
    world.offlineNodes.add("n1");
    world.setNode("n1", { state: "down" });
    await world.clock.advance(100);
    const up = world.running("web").filter(({ nodeId }) => nodeId === "n2");
    expect(up).toHaveLength(4);
    // The node returns and is instructed to stop its old tasks.
    world.offlineNodes.delete("n1");
    world.setNode("n1", { state: "ready" });
    const old = world.tasks("web").filter(({ nodeId }) => nodeId === "n1");
    expect(old.map(({ desired }) => desired)).toEqual(["shutdown", "shutdown"]);
  });

  test("stops each task on a drained node before starting its replacement", async () => {
    const world = worldOf("n1", "n2");
    world.plan = { ...healthyPlan, stopMs: () => 3_000 };
    world.createService("web", testServiceSpec({ mode: replicas(4) }));
    await world.clock.advance(1_000);
    world.setNode("n1", { spec: { ...world.node("n1").spec, availability: "drain" } });
    await world.clock.advance(2_000);
    expect(world.running("web").filter(({ nodeId }) => nodeId === "n2")).toHaveLength(2);
    await world.clock.advance(2_000);
    expect(world.running("web").map(({ nodeId }) => nodeId)).toEqual(["n2", "n2", "n2", "n2"]);
    expect(Math.max(...world.maxRunningBySlot.values())).toBe(1);
  });

  test("leaves tasks alone when only labels, replicas or update settings change", async () => {
    const world = worldOf("n1");
    const spec = testServiceSpec({ mode: replicas(2) });
    world.createService("web", spec);
    await world.clock.advance(1_000);
    const before = world.running("web").map(({ id }) => id);
    world.updateService("web", { ...spec, labels: { a: "b" }, task: testTaskSpec() });
    await world.clock.advance(10_000);
    expect(world.running("web").map(({ id }) => id)).toEqual(before);
    expect(world.service("web").updateStatus).toBeNull();
  });

  test("loses all its tasks when its row is removed", async () => {
    const world = worldOf("n1", "n2");
    world.createService("web", testServiceSpec({ mode: replicas(5) }));
    await world.clock.advance(1_000);
    world.removeService("web");
    await world.clock.advance(1_000);
    expect(world.tasks("web")).toEqual([]);
    expect(world.loop.isIdle()).toBe(true);
  });

  test("writes nothing when nothing changed", async () => {
    const world = worldOf("n1", "n2");
    world.createService("web", testServiceSpec({ mode: replicas(3) }));
    await world.clock.advance(1_000);
    const entries = world.proposer.entries.length;
    world.loop.stop();
    world.loop.start();
    await world.clock.advance(100_000);
    expect(world.proposer.entries.length).toBe(entries);
  });
});
