/**
 * Checks that tasks move to new nodes and off drained ones without reducing the number of running
 * tasks.
 */
import { describe, expect, test } from "vitest";
import type { Service, ServiceSpec } from "../../model/service.ts";
import { aMount } from "../../model/testing/rows.ts";
import { updateRow } from "../../store/actions.ts";
import { allocatorController } from "../allocator/allocator.ts";
import { orchestratorControllers } from "../orchestrator/controllers.ts";
import {
  type ClusterFixture,
  createClusterFixture,
  healthyPlan,
} from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { placementController } from "./placement.ts";
import { rebalanceController } from "./rebalance.ts";

const second = 1_000;
const startFirst = { "shoal.drain": "start-first" };
const auto = { "shoal.rebalance": "auto" };

async function worldWith(
  replicas: number,
  over: Partial<ServiceSpec> = {},
): Promise<ClusterFixture> {
  const placement = [allocatorController, placementController, rebalanceController];
  const world = createClusterFixture(orchestratorControllers, 1, 5, placement);
  world.addNodes("n1");
  world.createService("web", testServiceSpec({ mode: { kind: "replicated", replicas }, ...over }));
  await world.clock.advance(second);
  expect(world.running("web")).toHaveLength(replicas);
  return world;
}
function countOn(world: ClusterFixture, node: string): number {
  return world.running("web").filter(({ nodeId }) => nodeId === node).length;
}
/** Advances time and returns the lowest number of running tasks at any moment. */
async function minRunningDuring(world: ClusterFixture, seconds: number): Promise<number> {
  let fewest = Number.POSITIVE_INFINITY;
  for (let at = 0; at < seconds * second; at += 10) {
    await world.clock.advance(10);
    fewest = Math.min(fewest, world.running("web").length);
  }
  return fewest;
}
async function ask(world: ClusterFixture, service: Service): Promise<void> {
  await world.proposer.propose([[updateRow("services", service, { isRebalancing: true })]]);
}

describe("rebalancing", () => {
  test("moves nothing unless it is requested", async () => {
    const world = await worldWith(4);
    world.addNodes("n2");
    await world.clock.advance(60 * second);
    expect(countOn(world, "n2")).toBe(0);
  });

  test("on request spreads the tasks evenly and never reduces their number", async () => {
    const world = await worldWith(6);
    world.addNodes("n2", "n3");
    await ask(world, world.service("web"));
    expect(await minRunningDuring(world, 30)).toBe(6);
    expect(["n1", "n2", "n3"].map((node) => countOn(world, node))).toEqual([2, 2, 2]);
    expect(world.service("web").isRebalancing).toBe(false);
    expect(world.loop.isIdle()).toBe(true);
  });

  test("enabled by a label runs whenever a node joins or returns", async () => {
    const world = await worldWith(4, { labels: auto });
    world.addNodes("n2");
    expect(await minRunningDuring(world, 30)).toBe(4);
    expect(countOn(world, "n2")).toBe(2);
    world.setNode("n2", { state: "down" });
    await world.clock.advance(10 * second);
    expect(countOn(world, "n1")).toBe(4);
    world.setNode("n2", { state: "ready" });
    await world.clock.advance(60 * second);
    expect(countOn(world, "n2")).toBe(2);
  });

  test("does not move a task away from its volume", async () => {
    const mounts = [aMount({ kind: "volume", source: "data" })];
    const { container } = testTaskSpec();
    const world = await worldWith(4, {
      labels: auto,
      task: testTaskSpec({ container: { ...container, mounts } }),
    });
    world.addNodes("n2");
    await world.clock.advance(60 * second);
    expect(countOn(world, "n2")).toBe(0);
  });

  test("keeps the old task when the new one fails, and does not retry immediately", async () => {
    const world = await worldWith(2, { labels: auto });
    world.plan = {
      ...healthyPlan,
      end: ({ nodeId }) => (nodeId === "n2" ? { afterMs: 0, state: "failed" } : null),
    };
    world.addNodes("n2");
    expect(await minRunningDuring(world, 60)).toBe(2);
    expect(world.tasks("web").filter(({ nodeId }) => nodeId === "n2")).toHaveLength(1);
  });
});

describe("a drained node", () => {
  test.each<[string, Partial<ServiceSpec>, number]>([
    ["stops its tasks first", {}, 0],
    ["keeps each until its replacement runs, when a label asks for it", { labels: startFirst }, 3],
  ])("%s", async (_name, over, fewest) => {
    const world = await worldWith(3, over);
    world.addNodes("n2");
    const { spec } = world.node("n1");
    world.setNode("n1", { spec: { ...spec, availability: "drain" } });
    expect(await minRunningDuring(world, 20)).toBe(fewest);
    expect([countOn(world, "n1"), countOn(world, "n2")]).toEqual([0, 3]);
    expect(world.loop.isIdle()).toBe(true);
  });

  test("keeps its tasks while no other node has room, and reports the reason", async () => {
    const world = await worldWith(1, { labels: startFirst });
    const { spec } = world.node("n1");
    world.setNode("n1", { spec: { ...spec, availability: "drain" } });
    expect(await minRunningDuring(world, 20)).toBe(1);
    const waiting = world.tasks("web").find(({ replaces }) => replaces !== undefined);
    expect(waiting?.status.error).toBe("no suitable node (1 node not available for new tasks)");
    world.addNodes("n2");
    expect(await minRunningDuring(world, 20)).toBe(1);
    expect(countOn(world, "n2")).toBe(1);
  });

  test("does not spin when the replacement fails", async () => {
    const world = await worldWith(1, { labels: startFirst });
    world.plan = { ...healthyPlan, end: () => ({ afterMs: 0, state: "failed" }) };
    world.addNodes("n2");
    const { spec } = world.node("n1");
    world.setNode("n1", { spec: { ...spec, availability: "drain" } });
    expect(await minRunningDuring(world, 21)).toBe(1);
    // Expect one attempt per restart delay of 5 s.
    expect(world.store.view().index).toBeLessThan(100);
  });
});
