/**
 * Checks that tasks start only after their dependencies are satisfied, and report what they are
 * waiting for. The tests run the control loop with simulated nodes.
 */
import { expect, test } from "vitest";
import type { ServiceMode, ServiceSpec } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import { orchestratorControllers } from "../orchestrator/controllers.ts";
import { explainTask } from "../placement/explain-task.ts";
import {
  type ClusterFixture,
  createClusterFixture,
  healthyPlan,
} from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";

const second = 1_000;
const replicated: ServiceMode = { kind: "replicated", replicas: 2 };
const job: ServiceMode = { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 2 };
const waiting = (dependency: string, mode: ServiceMode = replicated): ServiceSpec =>
  testServiceSpec({ name: "web", mode, labels: { "shoal.depends_on": dependency } });

function worldOf(): ClusterFixture {
  const world = createClusterFixture(orchestratorControllers);
  world.addNodes("n1", "n2");
  return world;
}
const reasons = (world: ClusterFixture): string[] =>
  world
    .tasks("web")
    .map((task) => explainTask(world.store.view(), task, world.clock.now()).reason)
    .map((text) => text.replace(/^on node \S+: /, ""));

test.each([replicated, job, { kind: "global" } as const, { kind: "global-job" } as const])(
  "tasks of a %j wait until the other service runs, and report the reason",
  async (mode) => {
    const world = worldOf();
    world.createService("web", waiting("db:healthy", mode));
    await world.clock.advance(second);
    expect(world.running("web")).toEqual([]);
    expect(world.tasks("web").length).toBeGreaterThan(0);
    expect(new Set(reasons(world))).toEqual(
      new Set(["waits for service db, which does not exist"]),
    );
    world.plan = {
      ...healthyPlan,
      startMs: (task) => (task.serviceName === "db" ? 3 * second : 50),
    };
    world.createService("db", testServiceSpec({ name: "db", mode: replicated }));
    await world.clock.advance(2 * second);
    expect(world.running("web")).toEqual([]);
    expect(new Set(reasons(world))).toEqual(new Set(["waits for service db to run"]));
    await world.clock.advance(2 * second);
    expect(world.running("web").length).toBeGreaterThan(0);
  },
);

test("a prepared task keeps its waiting reason after its node reports again", async () => {
  const world = worldOf();
  world.createService("web", waiting("db"));
  await world.clock.advance(second);
  const prepare = (): void => {
    const [task] = world.tasks("web");
    if (task === undefined) throw new Error("no task");
    const status = { ...task.status, state: "ready", error: null } as const;
    world.proposer.commit([updateRow("tasks", task, { status })]);
  };
  for (const _time of [1, 2]) {
    prepare();
    await world.clock.advance(second);
    expect(world.tasks("web")[0]?.status.error).toBe("waits for service db, which does not exist");
  }
});

test("tasks wait until a job has completed, even if it fails at first", async () => {
  const world = worldOf();
  let first: string | null = null;
  const ends = (task: Task) => {
    if (task.serviceName !== "migrate") return null;
    first ??= task.id;
    return { afterMs: 500, state: task.id === first ? "failed" : "complete" } as const;
  };
  world.plan = { ...healthyPlan, end: ends };
  world.createService("migrate", testServiceSpec({ name: "migrate", mode: job }));
  world.createService("web", waiting("migrate:completed"));
  await world.clock.advance(2 * second);
  expect(world.running("web")).toEqual([]);
  expect(reasons(world)[0]).toBe("waits for service migrate to complete");
  await world.clock.advance(20 * second);
  expect(world.running("web")).toHaveLength(2);
});

test("a one-shot service stays completed after an update that does not replace its task", async () => {
  const world = worldOf();
  const completes = { afterMs: 500, state: "complete" } as const;
  world.plan = {
    ...healthyPlan,
    end: (task) => (task.serviceName === "migrate" ? completes : null),
  };
  const restart = { condition: "none", delayNs: 0, maxAttempts: 0, windowNs: 0 } as const;
  const once = testServiceSpec({ name: "migrate", task: testTaskSpec({ restart }) });
  world.createService("migrate", once);
  await world.clock.advance(2 * second);
  world.updateService("migrate", { ...once, labels: { team: "data" } });
  world.createService("web", waiting("migrate:completed"));
  await world.clock.advance(2 * second);
  expect(world.running("web")).toHaveLength(2);

  // After returning to the first spec, the service runs again. The first run does not count.
  world.plan = healthyPlan;
  for (const forceUpdate of [1, 0]) {
    world.updateService("migrate", { ...once, task: testTaskSpec({ restart, forceUpdate }) });
    await world.clock.advance(2 * second);
  }
  world.createService("late", { ...waiting("migrate:completed"), name: "late" });
  await world.clock.advance(2 * second);
  expect([world.running("migrate").length, world.running("late").length]).toEqual([1, 0]);
});

test("running tasks are not stopped when their dependency stops", async () => {
  const world = worldOf();
  world.createService("db", testServiceSpec({ name: "db", mode: replicated }));
  world.createService("web", waiting("db"));
  await world.clock.advance(second);
  const before = world.running("web").map(({ id }) => id);
  expect(before).toHaveLength(2);
  world.removeService("db");
  await world.clock.advance(10 * second);
  expect(world.running("web").map(({ id }) => id)).toEqual(before);
});

test.each([
  ["db", "complete", 2],
  ["db", "failed", 2],
  ["db:healthy", "complete", 2],
  ["db:healthy", "failed", 0],
] as const)(
  "%s on a service whose only task is %s starts %i tasks",
  async (label, state, count) => {
    const world = worldOf();
    world.plan = {
      ...healthyPlan,
      end: (task) => (task.serviceName === "db" ? { afterMs: 500, state } : null),
    };
    const restart = { condition: "none", delayNs: 0, maxAttempts: 0, windowNs: 0 } as const;
    world.createService("db", testServiceSpec({ name: "db", task: testTaskSpec({ restart }) }));
    await world.clock.advance(2 * second);
    world.createService("web", waiting(label));
    await world.clock.advance(2 * second);
    expect(world.running("web")).toHaveLength(count);
  },
);

test("a dependency without a condition is satisfied by a service with no replicas", async () => {
  const world = worldOf();
  world.createService("web", waiting("cron"));
  await world.clock.advance(second);
  world.createService(
    "cron",
    testServiceSpec({ name: "cron", mode: { ...replicated, replicas: 0 } }),
  );
  await world.clock.advance(second);
  expect(world.running("web")).toHaveLength(2);
});
