/**
 * Checks that a healthy container is stopped only if the user requested it or a replacement is
 * running.
 */
import { describe, expect, test } from "vitest";
import type { ServiceMode } from "../../model/service.ts";
import type { RestartPolicy } from "../../model/task.ts";
import { removeRow } from "../../store/actions.ts";
import { massOutageWarnings } from "../silence-controller.ts";
import type { ClusterFixture } from "../testing/cluster-fixture.ts";
import {
  disconnectNodes,
  endTask,
  firstServingTask,
  ids,
  minute,
  reconnect,
  second,
  servingTasks,
  specWith,
  swarmWith,
} from "../testing/silence-fixture.ts";

const replicas = (count: number): ServiceMode => ({ kind: "replicated", replicas: count });
const restart = (condition: RestartPolicy["condition"], maxAttempts = 0) => ({
  restart: { condition, delayNs: 0, maxAttempts, windowNs: 0 },
});
const only = (...constraints: string[]) => ({
  placement: { constraints, spreadOver: [], maxReplicas: 0, platforms: [] },
});

async function blip(
  world: ClusterFixture,
  durationMs: number,
  ...nodeIds: string[]
): Promise<void> {
  disconnectNodes(world, ...nodeIds);
  await world.clock.advance(durationMs);
  reconnect(world, ...nodeIds);
  await world.clock.advance(second);
}

describe("a task without data", () => {
  test.each([
    { labels: {}, silentMs: 7 * second, winner: "original" },
    { labels: {}, silentMs: 59 * second, winner: "original" },
    { labels: {}, silentMs: 61 * second, winner: "replacement" },
    { labels: { "shoal.node-grace": "10m" }, silentMs: 9 * minute, winner: "original" },
    { labels: { "shoal.node-grace": "0s" }, silentMs: second, winner: "replacement" },
  ])("after $silentMs ms with $labels, the $winner continues", async (row) => {
    const world = await swarmWith(specWith([], { labels: row.labels }));
    const original = firstServingTask(world);
    disconnectNodes(world, "n1");
    await world.clock.advance(200);
    const replacement = firstServingTask(world);
    expect(replacement.nodeId).toBe("n2");
    await world.clock.advance(row.silentMs - 200);
    reconnect(world, "n1");
    await world.clock.advance(second);
    const winner = row.winner === "original" ? original : replacement;
    expect(ids(world.running("web"))).toEqual([winner.id]);
    expect(ids(servingTasks(world))).toEqual([winner.id]);
  });

  test.each([
    ["no other node may run it", specWith([], {}, only("node.hostname==n1"))],
    ["its restart condition is none", specWith([], {}, restart("none"))],
    ["its service is global", specWith([], { mode: { kind: "global" } })],
    ["it belongs to a global job", specWith([], { mode: { kind: "global-job" } })],
  ])("continues after three days if %s", async (_why, spec) => {
    const world = await swarmWith(spec);
    const before = ids(servingTasks(world));
    await blip(world, 3 * 24 * 60 * minute, "n1");
    expect(ids(servingTasks(world))).toEqual(before);
    expect(ids(world.tasks("web"))).toEqual(before);
  });

  test("continues after a long silence if its replacement no longer runs", async () => {
    const world = await swarmWith(specWith([]), 2);
    const original = firstServingTask(world);
    disconnectNodes(world, "n1");
    await world.clock.advance(5 * minute);
    world.setNode("n2", { spec: { ...world.node("n2").spec, availability: "drain" } });
    await blip(world, second, "n1");
    expect(ids(servingTasks(world))).toEqual([original.id]);
  });

  test("does not displace its replacement if it ended during the silence", async () => {
    const world = await swarmWith(specWith([]));
    const original = firstServingTask(world);
    disconnectNodes(world, "n1");
    await world.clock.advance(10 * second);
    const replacement = firstServingTask(world);
    endTask(world, original, "failed");
    reconnect(world, "n1");
    await world.clock.advance(minute);
    expect(ids(servingTasks(world))).toEqual([replacement.id]);
  });

  test("is kept instead of both replacements when two nodes go silent in sequence", async () => {
    const world = await swarmWith(specWith([]), 7);
    const original = firstServingTask(world);
    for (const nodeId of ["n1", "n2"]) {
      disconnectNodes(world, nodeId);
      await world.clock.advance(5 * second);
    }
    for (const nodeId of ["n1", "n2"]) {
      reconnect(world, nodeId);
      await world.clock.advance(second);
      expect(ids(servingTasks(world))).toEqual([original.id]);
    }
    expect(ids(world.running("web"))).toEqual([original.id]);
  });

  test.each<[string, (world: ClusterFixture) => void]>([
    ["updates", (world) => world.updateService("web", specWith([], {}, { forceUpdate: 1 }))],
    ["scales to zero", (world) => world.updateService("web", specWith([], { mode: replicas(0) }))],
    ["removes the service", (world) => world.removeService("web")],
    [
      "drains the node",
      (world) => world.setNode("n1", { spec: { ...world.node("n1").spec, availability: "drain" } }),
    ],
    [
      "rules the node out",
      (world) => world.updateService("web", specWith([], {}, only("node.hostname!=n1"))),
    ],
  ])("stops on its return if the user %s in the meantime", async (_what, change) => {
    const world = await swarmWith(specWith([]));
    const original = firstServingTask(world);
    disconnectNodes(world, "n1");
    await world.clock.advance(second);
    change(world);
    await world.clock.advance(10 * second);
    reconnect(world, "n1");
    await world.clock.advance(second);
    expect(ids(world.running("web"))).not.toContain(original.id);
  });

  test.each([
    ["during the update", 0],
    ["after the update has completed", 20 * second],
  ])("is updated if it outlasts a replacement of the new version %s", async (_when, runMs) => {
    const world = await swarmWith(specWith([]), 2);
    const original = firstServingTask(world);
    disconnectNodes(world, "n1");
    await world.clock.advance(second);
    world.updateService("web", specWith([], {}, { forceUpdate: 1 }));
    await world.clock.advance(second + runMs);
    expect(firstServingTask(world)).toMatchObject({ nodeId: "n2", spec: { forceUpdate: 1 } });
    disconnectNodes(world, "n2");
    await world.clock.advance(second);
    reconnect(world, "n1");
    await world.clock.advance(minute);
    expect(ids(world.running("web"))).not.toContain(original.id);
    expect(servingTasks(world)).toMatchObject([{ nodeId: "n1", spec: { forceUpdate: 1 } }]);
    expect(world.service("web").updateStatus?.state).toBe("completed");
  });

  test("is orphaned a day after its replacement took over", async () => {
    const world = await swarmWith(specWith([]));
    const original = firstServingTask(world);
    disconnectNodes(world, "n1");
    await world.clock.advance(24 * 60 * minute + second);
    expect(world.tasks("web").find(({ id }) => id === original.id)?.status.state).toBe("orphaned");
  });

  test.each([60 * minute, -60 * minute])(
    "a clock jump of %i ms changes no wait",
    async (jumpMs) => {
      const world = await swarmWith(specWith([]));
      const original = firstServingTask(world);
      disconnectNodes(world, "n1");
      await world.clock.advance(second);
      world.clock.jump(jumpMs);
      world.loop.stop();
      world.loop.start();
      await world.clock.advance(50 * second);
      reconnect(world, "n1");
      await world.clock.advance(second);
      expect(ids(servingTasks(world))).toEqual([original.id]);
    },
  );
});

describe("restart policies", () => {
  test.each([7 * second, 2 * minute])("silences of %i ms use no attempt", async (silentMs) => {
    const world = await swarmWith(specWith([], {}, restart("on-failure", 2)));
    let failures = 0;
    while (servingTasks(world).length > 0 && failures < 10) {
      for (const _round of [1, 2, 3])
        await blip(world, silentMs, firstServingTask(world).nodeId ?? "");
      endTask(world, firstServingTask(world), "failed");
      failures += 1;
      await world.clock.advance(second);
    }
    expect(failures).toBe(3);
  });

  test("a task that completes after it has continued is not restarted", async () => {
    const world = await swarmWith(specWith([], {}, restart("on-failure")));
    await blip(world, 7 * second, "n1");
    endTask(world, firstServingTask(world), "complete");
    await world.clock.advance(minute);
    expect(servingTasks(world)).toEqual([]);
  });

  test("the task of a job stops if its replacement has completed", async () => {
    const mode = { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } as const;
    const world = await swarmWith(specWith([], { mode }, restart("on-failure")));
    disconnectNodes(world, "n1");
    await world.clock.advance(second);
    endTask(world, firstServingTask(world), "complete");
    await blip(world, second, "n1");
    expect(world.running("web")).toEqual([]);
  });
});

describe("a mass outage", () => {
  const warnings = (world: ClusterFixture) => massOutageWarnings(world.store.view());

  test.each([
    { nodes: 5, silent: 2, isMass: true },
    { nodes: 3, silent: 2, isMass: true },
    { nodes: 6, silent: 2, isMass: false },
    { nodes: 2, silent: 1, isMass: false },
  ])("$silent of $nodes nodes: $isMass", async ({ nodes, silent, isMass }) => {
    const world = await swarmWith(specWith([], { mode: replicas(nodes) }), nodes);
    const before = ids(servingTasks(world));
    const lost = ["n1", "n2"].slice(0, silent);
    disconnectNodes(world, ...lost);
    await world.clock.advance(48 * 60 * minute);
    expect(servingTasks(world)).toHaveLength(nodes);
    expect(warnings(world)).toEqual(isMass ? [expect.stringContaining("(n1, n2)")] : []);
    reconnect(world, ...lost);
    await world.clock.advance(second);
    const kept = ids(servingTasks(world)).filter((id) => before.includes(id));
    expect(kept).toHaveLength(isMass ? nodes : nodes - silent);
    expect(warnings(world)).toEqual([]);
  });

  test("does not include a node that failed long before", async () => {
    const world = await swarmWith(specWith([]), 4);
    disconnectNodes(world, "n1");
    await world.clock.advance(10 * minute);
    disconnectNodes(world, "n2");
    await world.clock.advance(second);
    expect(warnings(world)).toEqual([]);
  });

  test.each([
    [50 * second, "n2"],
    [70 * second, "another"],
  ])("gives the last node its full grace: %i ms later its task runs on %s", async (ms, where) => {
    const world = await swarmWith(specWith([], { mode: replicas(5) }), 5);
    disconnectNodes(world, "n1", "n2");
    await world.clock.advance(30 * minute);
    reconnect(world, "n1");
    await world.clock.advance(ms);
    reconnect(world, "n2");
    await world.clock.advance(second);
    expect(servingTasks(world)[1]?.nodeId === "n2").toBe(where === "n2");
  });

  test("ends when the user removes a node", async () => {
    const world = await swarmWith(specWith([]), 5);
    disconnectNodes(world, "n1", "n2");
    await world.clock.advance(second);
    world.proposer.commit([removeRow("nodes", world.node("n1"))]);
    await world.clock.advance(second);
    expect(warnings(world)).toEqual([]);
  });
});
