import { describe, expect, test } from "vitest";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import type { Action } from "../../store/types.ts";
import { reapedTasksMax } from "../common/limits.ts";
import { requireCluster } from "../common/lookup.ts";
import {
  type ClusterFixture,
  createClusterFixture,
  healthyPlan,
} from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTask, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";
import { reaperController, sweepController } from "./reaper.ts";

const second = 1_000;
async function crashing(limit: number, maxAttempts: number | null): Promise<ClusterFixture> {
  const world = createClusterFixture(orchestratorControllers, 1, limit);
  world.addNodes("n1");
  world.plan = { ...healthyPlan, end: () => ({ afterMs: 50, state: "failed" }) };
  const restart = { condition: "any", delayNs: 1e9, maxAttempts, windowNs: null } as const;
  world.createService("web", testServiceSpec({ task: testTaskSpec({ restart }) }));
  await world.clock.advance(20 * second);
  return world;
}

describe("history of a slot", () => {
  test.each([
    ["the limit", 5, null, 5],
    ["one task", 1, null, 1],
    ["attempts and one more", 1, 4, 5],
  ])("keeps %s", async (_what, limit, maxAttempts, count) => {
    const world = await crashing(limit, maxAttempts);
    expect(world.tasks("web")).toHaveLength(count);
  });

  test("keeps everything when the limit is negative", async () => {
    const world = await crashing(-1, null);
    expect(world.tasks("web").length).toBeGreaterThan(10);
  });

  test("is trimmed when the limit is lowered", async () => {
    const world = await crashing(5, null);
    const [cluster] = world.store.view().table("clusters").all();
    if (cluster === undefined) throw new Error("no cluster row");
    const { meta, ...row } = cluster;
    const spec = { ...row.spec, taskHistoryLimit: 2 };
    world.proposer.commit([
      { table: "clusters", kind: "put", row: { ...row, spec }, expect: meta.version },
    ]);
    await world.clock.advance(10);
    expect(world.tasks("web")).toHaveLength(2);
  });

  test("deletes the oldest first and never a live task", async () => {
    const world = await crashing(3, null);
    const before = world.tasks("web").map(({ meta }) => meta.createdAt);
    await world.clock.advance(5 * second);
    const now = world.tasks("web");
    expect(Math.min(...now.map(({ meta }) => meta.createdAt))).toBeGreaterThan(Math.min(...before));
    expect(now.filter(({ desired }) => desired === "ready" || desired === "running")).toHaveLength(
      1,
    );
  });
});

test("a new leader skips slots without history", async () => {
  const world = await crashing(5, null);
  world.plan = healthyPlan;
  world.createService("well", testServiceSpec({ name: "well" }));
  await world.clock.advance(second);
  expect([...reaperController.keysAtStart(world.store.view())]).toEqual(["web/1"]);
});

test("the slots of a large service are swept in steps after its limit changes or it is removed", async () => {
  const world = createClusterFixture([reaperController, sweepController], 1, 5, []);
  world.createService("web", testServiceSpec());
  const service = world.service("web");
  const slots = reapedTasksMax + 10;
  const rows = Array.from({ length: 2 * slots }, (_, at) => {
    const task = testTask(`t${at}`, service, { slot: 1 + (at >> 1), desired: "shutdown" });
    return insertRow("tasks", { ...task, status: { ...task.status, state: "failed" } });
  });
  world.proposer.commit(rows);
  const settle = async (action: Action) => {
    await world.clock.advance(1_000);
    const stop = world.store.watch(({ changes }) => {
      for (const change of changes)
        expect([...reaperController.keysForChange(change, world.store.view())]).toEqual([]);
    });
    world.proposer.commit([action]);
    stop();
    await world.clock.advance(1_000);
    return world.tasks("web").length;
  };
  const cluster = requireCluster(world.store.view());
  const spec = { ...cluster.spec, taskHistoryLimit: 1 };
  expect(await settle(updateRow("clusters", cluster, { spec }))).toBe(slots);
  expect(await settle(removeRow("services", service))).toBe(0);
});
