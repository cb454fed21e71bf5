// Checks that a task without room evicts the fewest, lowest-priority tasks, that they return when
// there is room, and that services never evict each other in a loop. The simulated nodes have 4
// CPUs.
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { servicePriority } from "../../model/placement-labels.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { allocatorController } from "../allocator/allocator.ts";
import { createOneOffTask } from "../one-off/one-off-task.ts";
import { orchestratorControllers } from "../orchestrator/controllers.ts";
import { type ClusterFixture, createClusterFixture } from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { placementController } from "./placement.ts";

const settleMs = 60_000;

function emptyWorld(...nodes: readonly string[]): ClusterFixture {
  const world = createClusterFixture(orchestratorControllers, 1, 5, [
    allocatorController,
    placementController,
  ]);
  world.addNodes(...nodes);
  return world;
}
function specOf(name: string, replicas: number, cpus: number, priority: number): ServiceSpec {
  return testServiceSpec({
    name,
    mode: { kind: "replicated", replicas },
    labels: { "shoal.priority": String(priority) },
    task: testTaskSpec({
      reservations: { nanoCpus: cpus * 1e9, memoryBytes: 0 },
      restart: { condition: "any", delayNs: 0, maxAttempts: 0, windowNs: 0 },
    }),
  });
}
async function create(world: ClusterFixture, ...of: Parameters<typeof specOf>): Promise<number> {
  const [name] = of;
  world.createService(name, specOf(...of));
  await world.clock.advance(settleMs);
  return world.running(name).length;
}
function victimsIn(world: ClusterFixture): readonly Task[] {
  return [...world.store.view().table("tasks").all()].filter((task) => task.madeRoomFor);
}
function counts(world: ClusterFixture, ...names: readonly string[]): readonly number[] {
  return names.map((name) => world.running(name).length);
}

describe("a task that no node has room for", () => {
  test("evicts the fewest tasks of the lowest priority, which return when there is room", async () => {
    const world = emptyWorld("n1", "n2");
    expect(await create(world, "batch", 4, 1, 0)).toBe(4);
    expect(await create(world, "api", 4, 1, 5)).toBe(4);
    expect(await create(world, "web", 1, 2, 10)).toBe(1);
    expect(counts(world, "batch", "api", "web")).toEqual([2, 4, 1]);
    const victims = victimsIn(world);
    expect(victims.map(({ serviceName }) => serviceName)).toEqual(["batch", "batch"]);
    expect(victims[0]?.madeRoomFor).toEqual({ name: "web.1", priority: 10 });
    world.addNodes("n3");
    await world.clock.advance(settleMs);
    expect(counts(world, "batch", "api", "web")).toEqual([4, 4, 1]);
    expect(victimsIn(world)).toHaveLength(2);
    expect(world.loop.isIdle()).toBe(true);
  });

  test("evicts no task of equal priority, and none if that would not help", async () => {
    const world = emptyWorld("n1", "n2");
    await create(world, "batch", 8, 1, 3);
    expect(await create(world, "equal", 1, 1, 3)).toBe(0);
    expect(await create(world, "huge", 1, 5, 9)).toBe(0);
    expect(victimsIn(world)).toEqual([]);
    expect(counts(world, "batch")).toEqual([8]);
  });

  test("evicts no one-off task, which nothing would replace", async () => {
    const world = emptyWorld("n1");
    await create(world, "batch", 0, 4, 0);
    const run = { kind: "run", deadline: null, removeAt: null } as const;
    const [view, now] = [world.store.view(), world.clock.now()];
    const random = { below: () => 0, id: () => "console" };
    const { action } = createOneOffTask(view, world.service("batch"), run, {}, now, random);
    world.proposer.commit([action]);
    await world.clock.advance(settleMs);
    expect(await create(world, "web", 1, 4, 10)).toBe(0);
    expect(victimsIn(world)).toEqual([]);
  });

  test("keeps its room when it fails and is restarted", async () => {
    const world = emptyWorld("n1");
    await create(world, "batch", 4, 1, 0);
    await create(world, "web", 1, 2, 1);
    expect(victimsIn(world)).toHaveLength(2);
    for (let times = 0; times < 3; times++) {
      const [task] = world.running("web");
      if (task === undefined) throw new Error("web runs");
      const { meta, ...row } = task;
      const now = world.clock.now();
      const status = { ...row.status, state: "failed", at: now, appliedAt: now } as const;
      world.proposer.commit([
        { table: "tasks", kind: "put", row: { ...row, status }, expect: meta.version },
      ]);
      await world.clock.advance(settleMs);
      expect(counts(world, "batch", "web")).toEqual([2, 1]);
    }
    expect(victimsIn(world)).toHaveLength(2);
  });
});

test("the room of a task that ended and is not restarted goes to a lower-priority task", async () => {
  const world = emptyWorld("n1");
  const spec = specOf("once", 1, 4, 10);
  const restart = { condition: "none", delayNs: 0, maxAttempts: 0, windowNs: 0 } as const;
  world.createService("once", { ...spec, task: { ...spec.task, restart } });
  await world.clock.advance(settleMs);
  expect(await create(world, "batch", 2, 1, 0)).toBe(0);
  for (const { meta, ...row } of world.running("once")) {
    const status = { ...row.status, state: "complete" } as const;
    world.proposer.commit([
      { table: "tasks", kind: "put", row: { ...row, status }, expect: meta.version },
    ]);
  }
  await world.clock.advance(settleMs);
  expect(counts(world, "once", "batch")).toEqual([0, 2]);
});

test("services of any priorities and sizes converge, and only evict lower-priority tasks", async () => {
  const service = fc.record({
    replicas: fc.integer({ min: 1, max: 5 }),
    cpus: fc.integer({ min: 1, max: 4 }),
    priority: fc.integer({ min: -2, max: 2 }),
  });
  await fc.assert(
    fc.property(fc.array(service, { minLength: 2, maxLength: 5 }), async (services) => {
      const world = emptyWorld("n1", "n2", "n3");
      const pushed: string[] = [];
      world.store.watch(({ changes }) => {
        for (const { table, before, after } of changes) {
          if (table !== "tasks" || after?.madeRoomFor === undefined) continue;
          if (before?.madeRoomFor !== undefined) continue;
          const own = servicePriority(after.serviceLabels);
          if (after.madeRoomFor.priority <= own) pushed.push(`${after.id} of ${own}`);
        }
      });
      for (const [at, { replicas, cpus, priority }] of services.entries()) {
        await create(world, `s${at}`, replicas, cpus, priority);
      }
      expect(pushed).toEqual([]);
      const before = victimsIn(world).length;
      await world.clock.advance(10 * settleMs);
      expect(victimsIn(world)).toHaveLength(before);
      expect(world.loop.isIdle()).toBe(true);
    }),
    { numRuns: 40 },
  );
});
