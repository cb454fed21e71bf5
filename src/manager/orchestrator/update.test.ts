import { describe, expect, test } from "vitest";
import type { ServiceSpec, UpdateConfig } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import {
  type ClusterFixture,
  createClusterFixture,
  healthyPlan,
} from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

const second = 1_000;
const config = (changed: Partial<UpdateConfig> = {}): UpdateConfig => ({
  parallelism: 1,
  delayNs: 0,
  failureAction: "pause",
  monitorNs: 5e9,
  maxFailureRatio: 0,
  order: "stop-first",
  ...changed,
});
const specOf = (version: number, changed: Partial<ServiceSpec> = {}): ServiceSpec =>
  testServiceSpec({
    mode: { kind: "replicated", replicas: 3 },
    task: testTaskSpec({ forceUpdate: version }),
    ...changed,
  });

async function worldOf(spec: ServiceSpec): Promise<ClusterFixture> {
  const world = createClusterFixture(orchestratorControllers);
  world.addNodes("n1", "n2", "n3");
  world.createService("web", spec);
  await world.clock.advance(second);
  return world;
}
const versions = (world: ClusterFixture): number[] =>
  world
    .running("web")
    .map(({ spec }) => spec.forceUpdate)
    .sort();
const state = (world: ClusterFixture): string => world.service("web").updateStatus?.state ?? "none";
const message = (world: ClusterFixture): string => world.service("web").updateStatus?.message ?? "";
const failsAt = (version: number, afterMs = 200): ClusterFixture["plan"] => ({
  ...healthyPlan,
  end: (task: Task) => (task.spec.forceUpdate === version ? { afterMs, state: "failed" } : null),
});

describe("a rolling update", () => {
  test("updates one slot at a time and completes one monitor period after the last", async () => {
    const world = await worldOf(specOf(0));
    world.updateService("web", specOf(1));
    await world.clock.advance(30);
    expect(state(world)).toBe("updating");
    expect(message(world)).toBe("update in progress");
    expect(versions(world)).toEqual([0, 0]);
    await world.clock.advance(second);
    expect(versions(world)).toEqual([1, 1, 1]);
    expect(state(world)).toBe("updating");
    await world.clock.advance(5 * second);
    expect(state(world)).toBe("completed");
    expect(message(world)).toBe("update completed");
    expect(Math.max(...world.maxRunningBySlot.values())).toBe(1);
    const { updateStatus } = world.service("web");
    expect(updateStatus?.completedAt).not.toBeNull();
  });

  test("with parallelism 0 updates all slots at once", async () => {
    const world = await worldOf(specOf(0));
    world.updateService("web", specOf(1, { update: config({ parallelism: 0 }) }));
    await world.clock.advance(10);
    expect(world.tasks("web").filter(({ desired }) => desired === "shutdown")).toHaveLength(3);
  });

  test("waits the delay after each slot", async () => {
    const world = await worldOf(specOf(0));
    world.updateService("web", specOf(1, { update: config({ delayNs: 10e9 }) }));
    await world.clock.advance(9 * second);
    expect(versions(world)).toEqual([0, 0, 1]);
    await world.clock.advance(10 * second);
    expect(versions(world)).toEqual([0, 1, 1]);
    await world.clock.advance(10 * second);
    expect(versions(world)).toEqual([1, 1, 1]);
  });

  test("start-first keeps the old one until the new one runs", async () => {
    const world = await worldOf(specOf(0));
    let fewest = 3;
    world.store.watch(() => {
      fewest = Math.min(fewest, world.running("web").length);
    });
    world.updateService("web", specOf(1, { update: config({ order: "start-first" }) }));
    await world.clock.advance(10 * second);
    expect(versions(world)).toEqual([1, 1, 1]);
    expect(fewest).toBe(3);
    expect(Math.max(...world.maxRunningBySlot.values())).toBe(2);
    expect(state(world)).toBe("completed");
  });

  test("resumes under a new leader", async () => {
    const world = await worldOf(specOf(0));
    world.updateService("web", specOf(1, { update: config({ delayNs: 10e9 }) }));
    await world.clock.advance(5 * second);
    world.loop.stop();
    world.loop.start();
    await world.clock.advance(second);
    expect(versions(world)).toEqual([0, 0, 1]);
    await world.clock.advance(60 * second);
    expect(versions(world)).toEqual([1, 1, 1]);
    expect(state(world)).toBe("completed");
  });

  test("is superseded by a newer update", async () => {
    const world = await worldOf(specOf(0));
    world.updateService("web", specOf(1, { update: config({ delayNs: 10e9 }) }));
    await world.clock.advance(second);
    world.updateService("web", specOf(2));
    await world.clock.advance(20 * second);
    expect(versions(world)).toEqual([2, 2, 2]);
    expect(state(world)).toBe("completed");
  });

  test("does not touch tasks whose node meets a changed placement", async () => {
    const world = await worldOf(specOf(0));
    const before = world.running("web").map(({ id }) => id);
    const placement = {
      constraints: ["node.hostname!=n9"],
      spreadOver: [],
      maxReplicas: 0,
      platforms: [],
    };
    world.updateService("web", specOf(0, { task: { ...specOf(0).task, placement } }));
    await world.clock.advance(10 * second);
    expect(world.running("web").map(({ id }) => id)).toEqual(before);
    const only = { ...placement, constraints: ["node.hostname==n1"] };
    world.updateService("web", specOf(0, { task: { ...specOf(0).task, placement: only } }));
    await world.clock.advance(20 * second);
    expect(world.running("web").filter(({ id }) => before.includes(id))).toHaveLength(1);
  });
});

describe("a failing update", () => {
  test("pauses and leaves the other slots alone", async () => {
    const world = await worldOf(specOf(0));
    world.plan = failsAt(1, 0);
    world.updateService("web", specOf(1));
    await world.clock.advance(60 * second);
    expect(state(world)).toBe("paused");
    expect(message(world)).toMatch(
      /^update paused due to failure or early termination of task [0-9a-z]{25}$/,
    );
    expect(versions(world).filter((version) => version === 0)).toEqual([0, 0]);
  });

  test("rolls back and reports the result", async () => {
    const update = config({ failureAction: "rollback" });
    const world = await worldOf(specOf(0, { update }));
    world.plan = failsAt(1);
    world.updateService("web", specOf(1, { update }));
    await world.clock.advance(400);
    expect(state(world)).toBe("rollback_started");
    expect(message(world)).toMatch(/^update rolled back due to failure or early termination/);
    await world.clock.advance(20 * second);
    expect(state(world)).toBe("rollback_completed");
    expect(message(world)).toBe("rollback completed");
    expect(versions(world)).toEqual([0, 0, 0]);
    expect(world.service("web").previousSpec).toBeNull();
  });

  test("is paused instead of rolled back to a removed config, even if another config has its name", async () => {
    const update = config({ failureAction: "rollback" });
    const task = testTaskSpec({ forceUpdate: 0 });
    const file = { name: "/settings", uid: "0", gid: "0", mode: 0o444 };
    const configs = [{ id: "removed", name: "settings", file }];
    const before = { ...task, container: { ...task.container, configs } };
    const world = await worldOf(specOf(0, { task: before, update }));
    world.plan = failsAt(1, 0);
    world.updateService("web", specOf(1, { update }));
    await world.clock.advance(10 * second);
    expect(state(world)).toBe("paused");
    expect(message(world)).toMatch(/: the previous spec uses config settings, which was removed$/);
    expect(versions(world).filter((version) => version === 0)).toEqual([0, 0]);
  });

  test("is paused if its rollback fails, even if the rollback's failure action is rollback", async () => {
    const update = config({ failureAction: "rollback" });
    const world = await worldOf(specOf(0, { update, rollback: update }));
    world.plan = {
      ...healthyPlan,
      end: (task) =>
        task.meta.createdAt > 1_700_000_000_500 ? { afterMs: 200, state: "failed" } : null,
    };
    world.updateService("web", specOf(1, { update, rollback: update }));
    await world.clock.advance(20 * second);
    expect(state(world)).toBe("rollback_paused");
    expect(message(world)).toMatch(/^rollback paused due to failure or early termination of task/);
  });

  test("continues if the failure action is continue, or while below the failure ratio", async () => {
    for (const update of [config({ failureAction: "continue" }), config({ maxFailureRatio: 1 })]) {
      const world = await worldOf(specOf(0));
      world.plan = failsAt(1);
      world.updateService("web", specOf(1, { update }));
      await world.clock.advance(60 * second);
      expect(state(world)).toBe("completed");
      const live = world.tasks("web").filter(({ desired }) => desired !== "shutdown");
      expect(live.every(({ spec }) => spec.forceUpdate === 1)).toBe(true);
    }
  });

  test("counts a failure within the monitoring period only", async () => {
    const world = await worldOf(specOf(0));
    world.plan = {
      ...healthyPlan,
      end: (task) =>
        task.spec.forceUpdate === 1 ? { afterMs: 7 * second, state: "failed" } : null,
    };
    world.updateService("web", specOf(1, { update: config({ monitorNs: 8e9 }) }));
    await world.clock.advance(15 * second);
    expect(state(world)).toBe("paused");
    const delayed = await worldOf(specOf(0));
    delayed.plan = world.plan;
    delayed.updateService("web", specOf(1, { update: config({ delayNs: 20e9, monitorNs: 1e9 }) }));
    await delayed.clock.advance(80 * second);
    expect(state(delayed)).toBe("completed");
    const patient = await worldOf(specOf(0));
    patient.plan = world.plan;
    patient.updateService("web", specOf(1));
    await patient.clock.advance(15 * second);
    expect(state(patient)).toBe("completed");
  });

  test("keeps the old tasks of a start-first update that never runs", async () => {
    const world = await worldOf(specOf(0));
    world.plan = {
      ...healthyPlan,
      end: (task) => (task.spec.forceUpdate === 1 ? { afterMs: 0, state: "rejected" } : null),
    };
    world.updateService("web", specOf(1, { update: config({ order: "start-first" }) }));
    await world.clock.advance(60 * second);
    expect(state(world)).toBe("paused");
    expect(versions(world)).toEqual([0, 0, 0]);
  });

  test("keeps the old start-first tasks during a rollback and creates no new ones", async () => {
    const update = config({ order: "start-first", failureAction: "rollback", monitorNs: 1e9 });
    const world = await worldOf(specOf(0, { update }));
    const old = world.running("web").map(({ id }) => id);
    world.plan = {
      ...healthyPlan,
      end: (task) => (task.spec.forceUpdate === 1 ? { afterMs: 0, state: "rejected" } : null),
    };
    world.updateService("web", specOf(1, { update }));
    await world.clock.advance(20 * second);
    expect(state(world)).toBe("rollback_completed");
    expect(world.running("web").map(({ id }) => id)).toEqual(old);
    expect(world.tasks("web").filter(({ desired }) => desired === "running")).toHaveLength(3);
  });

  test("ends even if a task neither runs nor fails", async () => {
    const update = config({ failureAction: "rollback" });
    const world = await worldOf(specOf(0, { update }));
    world.plan = {
      ...healthyPlan,
      startMs: (task) => (task.spec.forceUpdate === 1 ? null : 50),
    };
    world.updateService("web", specOf(1, { update }));
    await world.clock.advance(599 * second);
    expect(state(world)).toBe("updating");
    await world.clock.advance(30 * second);
    expect(state(world)).toBe("rollback_completed");
    expect(versions(world)).toEqual([0, 0, 0]);
  });
});

test("is not blocked by a drained slot that the restart policy does not refill", async () => {
  const restart = { condition: "none" as const, delayNs: 0, maxAttempts: 0, windowNs: 0 };
  const task = (version: number) => testTaskSpec({ forceUpdate: version, restart });
  const world = await worldOf(specOf(0, { task: task(0) }));
  world.plan = {
    ...healthyPlan,
    startMs: ({ slot, spec }) => (slot === 1 && spec.forceUpdate === 1 ? null : 50),
  };
  world.updateService("web", specOf(1, { task: task(1) }));
  await world.clock.advance(200);
  const stuck = world.tasks("web").find((one) => one.slot === 1 && one.desired === "running");
  const node = world.node(stuck?.nodeId ?? "");
  world.setNode(node.id, { spec: { ...node.spec, availability: "drain" } });
  await world.clock.advance(30 * second);
  expect(state(world)).toBe("completed");
});

describe("a manual rollback", () => {
  test("runs to completion with the rollback settings", async () => {
    const world = await worldOf(specOf(0));
    world.updateService("web", specOf(1));
    await world.clock.advance(20 * second);
    const service = world.service("web");
    world.proposer.commit([
      updateRow("services", service, {
        spec: specOf(0),
        specVersion: -1,
        previousSpec: service.spec,
        previousSpecVersion: service.specVersion,
        updateStatus: {
          state: "rollback_started",
          message: "manually requested rollback",
          startedAt: world.clock.now(),
          completedAt: null,
        },
      }),
    ]);
    await world.clock.advance(20 * second);
    expect(state(world)).toBe("rollback_completed");
    expect(versions(world)).toEqual([0, 0, 0]);
  });
});

describe("a leader's clock that is set back by an hour", () => {
  test("lets an update continue slot by slot and complete", async () => {
    const world = await worldOf(specOf(0));
    world.updateService("web", specOf(1, { update: config({ delayNs: 2e9 }) }));
    await world.clock.advance(second);
    world.clock.jump(-3_600 * second);
    await world.clock.advance(2 * second);
    expect(versions(world)).toEqual([0, 1, 1]);
    await world.clock.advance(10 * second);
    expect([versions(world), state(world)]).toEqual([[1, 1, 1], "completed"]);
  });

  test("lets a rollback replace every task of the update that failed", async () => {
    const world = await worldOf(specOf(0));
    world.updateService("web", specOf(1));
    await world.clock.advance(20 * second);
    world.clock.jump(-3_600 * second);
    const { end } = failsAt(2, 2 * second);
    world.plan = { ...healthyPlan, end: (task) => (task.slot === 1 ? end(task) : null) };
    const update = config({ failureAction: "rollback", parallelism: 0 });
    world.updateService("web", specOf(2, { update }));
    await world.clock.advance(60 * second);
    expect([versions(world), state(world)]).toEqual([[1, 1, 1], "rollback_completed"]);
  });

  test("does not lengthen a restart delay", async () => {
    const world = createClusterFixture(orchestratorControllers);
    world.addNodes("n1");
    world.plan = failsAt(0);
    world.createService("web", specOf(0));
    await world.clock.advance(second);
    expect(versions(world)).toEqual([]);
    world.plan = healthyPlan;
    world.clock.jump(-3_600 * second);
    await world.clock.advance(6 * second);
    expect(versions(world)).toEqual([0, 0, 0]);
  });
});
