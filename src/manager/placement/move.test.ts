/** Tasks that move: to nodes that joined, and away from drained ones, with as many running as before at any time. */
import { describe, expect, test } from "vitest";
import type { Service, ServiceSpec } from "../../model/service.ts";
import { aMount } from "../../model/testing/rows.ts";
import { updateRow } from "../../store/actions.ts";
import { allocatorController } from "../allocator/allocator.ts";
import { orchestratorControllers } from "../orchestrator/controllers.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { createWorld, healthy, type World } from "../testing/world.ts";
import { placementController } from "./placement.ts";
import { rebalanceController } from "./rebalance.ts";

const second = 1_000;
const startFirst = { "shoal.drain": "start-first" };
const auto = { "shoal.rebalance": "auto" };

async function worldWith(replicas: number, over: Partial<ServiceSpec> = {}): Promise<World> {
  const placement = [allocatorController, placementController, rebalanceController];
  const world = createWorld(orchestratorControllers, 1, 5, placement);
  world.addNodes("n1");
  world.createService("web", testServiceSpec({ mode: { kind: "replicated", replicas }, ...over }));
  await world.clock.advance(second);
  expect(world.running("web")).toHaveLength(replicas);
  return world;
}
function countOn(world: World, node: string): number {
  return world.running("web").filter(({ nodeId }) => nodeId === node).length;
}
/** Lets time pass and answers the fewest tasks that ran at any moment. */
async function fewestWithin(world: World, seconds: number): Promise<number> {
  let fewest = Number.POSITIVE_INFINITY;
  for (let at = 0; at < seconds * second; at += 10) {
    await world.clock.advance(10);
    fewest = Math.min(fewest, world.running("web").length);
  }
  return fewest;
}
async function ask(world: World, service: Service): Promise<void> {
  await world.proposer.propose([[updateRow("services", service, { isRebalancing: true })]]);
}

describe("rebalancing", () => {
  test("without being asked for moves nothing", async () => {
    const world = await worldWith(4);
    world.addNodes("n2");
    await world.clock.advance(60 * second);
    expect(countOn(world, "n2")).toBe(0);
  });

  test("once levels the tasks over the nodes and never has fewer", async () => {
    const world = await worldWith(6);
    world.addNodes("n2", "n3");
    await ask(world, world.service("web"));
    expect(await fewestWithin(world, 30)).toBe(6);
    expect(["n1", "n2", "n3"].map((node) => countOn(world, node))).toEqual([2, 2, 2]);
    expect(world.service("web").isRebalancing).toBe(false);
    expect(world.loop.isIdle()).toBe(true);
  });

  test("by a label follows each node that joins or returns", async () => {
    const world = await worldWith(4, { labels: auto });
    world.addNodes("n2");
    expect(await fewestWithin(world, 30)).toBe(4);
    expect(countOn(world, "n2")).toBe(2);
    world.setNode("n2", { state: "down" });
    await world.clock.advance(10 * second);
    expect(countOn(world, "n1")).toBe(4);
    world.setNode("n2", { state: "ready" });
    await world.clock.advance(60 * second);
    expect(countOn(world, "n2")).toBe(2);
  });

  test("leaves a task where its volume is", async () => {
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

  test("keeps the old task when the new one fails, and does not try again at once", async () => {
    const world = await worldWith(2, { labels: auto });
    world.plan = {
      ...healthy,
      end: ({ nodeId }) => (nodeId === "n2" ? { afterMs: 0, state: "failed" } : null),
    };
    world.addNodes("n2");
    expect(await fewestWithin(world, 60)).toBe(2);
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
    expect(await fewestWithin(world, 20)).toBe(fewest);
    expect([countOn(world, "n1"), countOn(world, "n2")]).toEqual([0, 3]);
    expect(world.loop.isIdle()).toBe(true);
  });

  test("keeps its tasks as long as no other node has room, with the reason", async () => {
    const world = await worldWith(1, { labels: startFirst });
    const { spec } = world.node("n1");
    world.setNode("n1", { spec: { ...spec, availability: "drain" } });
    expect(await fewestWithin(world, 20)).toBe(1);
    const waiting = world.tasks("web").find(({ replaces }) => replaces !== undefined);
    expect(waiting?.status.error).toBe("no suitable node (1 node not available for new tasks)");
    world.addNodes("n2");
    expect(await fewestWithin(world, 20)).toBe(1);
    expect(countOn(world, "n2")).toBe(1);
  });

  test("does not spin when the replacement fails", async () => {
    const world = await worldWith(1, { labels: startFirst });
    world.plan = { ...healthy, end: () => ({ afterMs: 0, state: "failed" }) };
    world.addNodes("n2");
    const { spec } = world.node("n1");
    world.setNode("n1", { spec: { ...spec, availability: "drain" } });
    expect(await fewestWithin(world, 21)).toBe(1);
    // One every 5 s, the restart delay.
    expect(world.store.view().index).toBeLessThan(100);
  });
});
