import { describe, expect, test } from "vitest";
import type { RestartPolicy, Task } from "../../model/task.ts";
import {
  type ClusterFixture,
  createClusterFixture,
  healthyPlan,
} from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

const second = 1_000;
const policy = (changed: Partial<RestartPolicy>): RestartPolicy => ({
  condition: "any",
  delayNs: null,
  maxAttempts: null,
  windowNs: null,
  ...changed,
});

async function worldWith(restart: RestartPolicy | null, plan: Partial<ClusterFixture["plan"]>) {
  const world = createClusterFixture(orchestratorControllers);
  world.addNodes("n1");
  world.plan = { ...healthyPlan, ...plan };
  world.createService("web", testServiceSpec({ task: testTaskSpec({ restart }) }));
  await world.clock.advance(200);
  return world;
}
const failing: Partial<ClusterFixture["plan"]> = { end: () => ({ afterMs: 100, state: "failed" }) };

describe("a task that ends", () => {
  test("gets a replacement immediately, which starts after 5 s", async () => {
    const world = await worldWith(null, failing);
    await world.clock.advance(100);
    expect(
      world
        .tasks("web")
        .map(({ desired }) => desired)
        .sort(),
    ).toEqual(["ready", "shutdown"]);
    await world.clock.advance(4_800);
    expect(world.running("web")).toHaveLength(0);
    await world.clock.advance(150);
    expect(world.running("web")).toHaveLength(1);
  });

  test("waits longer after each consecutive failure if a label enables backoff", async () => {
    const world = createClusterFixture(orchestratorControllers);
    world.addNodes("n1");
    const made: string[] = [];
    // The fifth task runs for a long time.
    const end = ({ id }: Task) =>
      ({ afterMs: made.indexOf(id) === 4 ? 9 * second : 100, state: "failed" }) as const;
    world.plan = { ...healthyPlan, end };
    const spec = testServiceSpec({
      labels: { "shoal.restart.max-delay": "8s" },
      task: testTaskSpec({ restart: policy({ delayNs: 1e9 }) }),
    });
    world.createService("web", spec);
    const delays: number[] = [];
    world.store.watch(({ changes }) => {
      for (const { table, before, after } of changes) {
        if (table !== "tasks" || before !== null || after === null) continue;
        made.push(after.id);
        const delay = (after.startNotBefore ?? 0) - after.meta.createdAt;
        if (made.length > 1) delays.push(Math.round(delay / second));
      }
    });
    await world.clock.advance(50 * second);
    expect(delays.slice(0, 6)).toEqual([1, 2, 4, 8, 1, 2]);
  });

  test.each([
    ["none", "failed", 1],
    ["none", "complete", 1],
    ["on-failure", "complete", 1],
    ["on-failure", "failed", 2],
    ["any", "complete", 2],
  ] as const)("with condition %s and end %s: %i tasks", async (condition, state, count) => {
    const world = await worldWith(policy({ condition }), {
      end: () => ({ afterMs: 100, state }),
    });
    await world.clock.advance(2 * second);
    expect(world.tasks("web")).toHaveLength(count);
    expect(world.loop.isIdle()).toBe(true);
  });

  test("is restarted at most maxAttempts times", async () => {
    const world = await worldWith(policy({ maxAttempts: 2, delayNs: 1e9 }), failing);
    await world.clock.advance(60 * second);
    expect(world.tasks("web")).toHaveLength(3);
    expect(world.tasks("web").every(({ desired }) => desired === "shutdown")).toBe(true);
  });

  test("counts the attempts of each slot separately", async () => {
    const world = createClusterFixture(orchestratorControllers);
    world.addNodes("n1");
    world.plan = { ...healthyPlan, ...failing };
    const task = testTaskSpec({ restart: policy({ maxAttempts: 1, delayNs: 1e9 }) });
    world.createService(
      "web",
      testServiceSpec({ mode: { kind: "replicated", replicas: 2 }, task }),
    );
    await world.clock.advance(60 * second);
    const ends = world.tasks("web").map(({ slot, status }) => `${slot} ${status.state}`);
    expect(ends.sort()).toEqual(["1 failed", "1 failed", "2 failed", "2 failed"]);
  });

  test("with a window counts only the restarts within it", async () => {
    const restart = policy({ maxAttempts: 2, delayNs: 1e9, windowNs: 2e9 });
    const world = await worldWith(restart, { end: () => ({ afterMs: 2_500, state: "failed" }) });
    await world.clock.advance(60 * second);
    const live = world.tasks("web").filter(({ desired }) => desired !== "shutdown");
    expect(live).toHaveLength(1);
  });

  test("is replaced only after its own delay if it is rejected while waiting", async () => {
    const world = await worldWith(null, { end: () => ({ afterMs: 0, state: "rejected" }) });
    let made = 0;
    world.store.watch(({ changes }) => {
      made += changes.filter(({ table, before }) => table === "tasks" && before === null).length;
    });
    await world.clock.advance(31 * second);
    // Expect one task every 5 s, not every 10 ms.
    expect(made).toBeGreaterThanOrEqual(5);
    expect(made).toBeLessThanOrEqual(7);
  });

  test("does not lose its delay when the leader changes", async () => {
    const world = await worldWith(null, failing);
    await world.clock.advance(2 * second);
    world.loop.stop();
    world.loop.start();
    await world.clock.advance(2_500);
    expect(world.running("web")).toHaveLength(0);
    await world.clock.advance(550);
    expect(world.running("web")).toHaveLength(1);
  });
});

describe("a task that takes long to stop", () => {
  test("delays its successor for its stop grace period plus a minute", async () => {
    const world = createClusterFixture(orchestratorControllers);
    world.addNodes("n1", "n2");
    const container = { ...testTaskSpec().container, stopGraceNs: 90e9 };
    const task = testTaskSpec({ container });
    world.createService("web", testServiceSpec({ task }));
    await world.clock.advance(second);
    world.plan = { ...healthyPlan, stopMs: () => 80 * second };
    world.updateService("web", testServiceSpec({ task: { ...task, forceUpdate: 1 } }));
    await world.clock.advance(79 * second);
    expect(world.running("web")).toHaveLength(1);
    await world.clock.advance(3 * second);
    expect(world.running("web").map(({ spec }) => spec.forceUpdate)).toEqual([1]);
    expect([...world.maxRunningBySlot.values()]).toEqual([1]);
  });

  test("no longer blocks its successor after that", async () => {
    const world = createClusterFixture(orchestratorControllers);
    world.addNodes("n1", "n2");
    world.createService("web", testServiceSpec());
    await world.clock.advance(second);
    world.plan = { ...healthyPlan, stopMs: () => 1e9 };
    world.updateService("web", testServiceSpec({ task: testTaskSpec({ forceUpdate: 1 }) }));
    await world.clock.advance(69 * second);
    expect(world.running("web").map(({ spec }) => spec.forceUpdate)).toEqual([0]);
    await world.clock.advance(2 * second);
    expect(
      world
        .running("web")
        .map(({ spec }) => spec.forceUpdate)
        .sort(),
    ).toEqual([0, 1]);
  });
});
