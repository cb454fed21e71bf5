import { describe, expect, test } from "vitest";
import type { ServiceMode } from "../../model/service.ts";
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
  delayNs: 1e9,
  maxAttempts: null,
  windowNs: null,
  ...changed,
});
const completes: ClusterFixture["plan"] = {
  ...healthyPlan,
  end: () => ({ afterMs: second, state: "complete" }),
};
const fails: ClusterFixture["plan"] = {
  ...healthyPlan,
  end: () => ({ afterMs: 100, state: "failed" }),
};

function specOf(mode: ServiceMode, restart: RestartPolicy | null = null, forceUpdate = 0) {
  return testServiceSpec({ name: "job", mode, task: testTaskSpec({ restart, forceUpdate }) });
}
const replicated = (totalCompletions: number, maxConcurrent = totalCompletions): ServiceMode => ({
  kind: "replicated-job",
  maxConcurrent,
  totalCompletions,
});

/** Tracks how many tasks ran in total and how many ran concurrently. */
function watchRuns(world: ClusterFixture) {
  const runs = { started: 0, most: 0 };
  world.store.watch(({ changes }) => {
    for (const { table, before, after } of changes) {
      if (table !== "tasks" || after?.status.state !== "running") continue;
      if (before?.status.state !== "running") runs.started += 1;
    }
    runs.most = Math.max(runs.most, world.running("job").length);
  });
  return runs;
}
const slotsOfCompleted = (world: ClusterFixture): readonly number[] =>
  completedOf(world)
    .map(({ slot }) => slot)
    .sort((a, b) => a - b);
const completedOf = (world: ClusterFixture): readonly Task[] =>
  world.tasks("job").filter(({ status }) => status.state === "complete");

function start(
  mode: ServiceMode,
  plan: ClusterFixture["plan"],
  restart: RestartPolicy | null = null,
) {
  const world = createClusterFixture(orchestratorControllers);
  const runs = watchRuns(world);
  world.plan = plan;
  world.addNodes("n1", "n2", "n3");
  world.createService("job", specOf(mode, restart));
  return { world, runs };
}

function newLeader(world: ClusterFixture): void {
  world.loop.stop();
  world.loop.start();
}

describe("a replicated job", () => {
  test("completes each slot once, within the concurrency limit, and then stops", async () => {
    const { world, runs } = start(replicated(7, 3), completes);
    await world.clock.advance(10 * second);
    expect(slotsOfCompleted(world)).toEqual([1, 2, 3, 4, 5, 6, 7]);
    expect(runs).toEqual({ started: 7, most: 3 });
    expect(world.loop.isIdle()).toBe(true);
    const entries = world.proposer.entries.length;
    newLeader(world);
    await world.clock.advance(60 * second);
    expect(world.proposer.entries.length).toBe(entries);
  });

  test("keeps completed tasks regardless of the history limit", async () => {
    const world = createClusterFixture(orchestratorControllers, 1, 0);
    world.plan = completes;
    world.addNodes("n1");
    world.createService("job", specOf(replicated(2)));
    await world.clock.advance(30 * second);
    expect(slotsOfCompleted(world)).toEqual([1, 2]);
  });

  test("restarts a failed task after its delay, including with the condition any", async () => {
    const failFirst: ClusterFixture["plan"] = {
      ...healthyPlan,
      end: ({ id }) => ({
        afterMs: 100,
        state: world.tasks("job").length === 1 || id === first ? "failed" : "complete",
      }),
    };
    const { world } = start(replicated(1), failFirst, policy({}));
    let first = "";
    await world.clock.advance(50);
    first = world.tasks("job")[0]?.id ?? "";
    await world.clock.advance(500);
    expect(completedOf(world)).toHaveLength(0);
    await world.clock.advance(2 * second);
    expect(completedOf(world)).toHaveLength(1);
    expect(world.tasks("job")).toHaveLength(2);
  });

  test.each([
    ["none", null, 2],
    ["on-failure", 2, 6],
    ["any", 1, 4],
  ] as const)(
    "gives up with condition %s and %s attempts",
    async (condition, maxAttempts, runs) => {
      const job = start(replicated(2, 1), fails, policy({ condition, maxAttempts }));
      await job.world.clock.advance(60 * second);
      expect(job.runs.started).toBe(runs);
      expect(job.world.loop.isIdle()).toBe(true);
    },
  );

  test("runs again after each update, and stops the tasks of the earlier run", async () => {
    const { world, runs } = start(replicated(4, 2), { ...completes, stopMs: () => 500 });
    await world.clock.advance(1_500);
    expect(completedOf(world)).toHaveLength(2);
    world.updateService("job", specOf(replicated(4, 2), null, 1));
    await world.clock.advance(10 * second);
    const slotsOfRun = (run: number) =>
      world.tasks("job").flatMap(({ jobIteration, slot }) => (jobIteration === run ? [slot] : []));
    expect([slotsOfRun(0).sort(), slotsOfRun(1).sort()]).toEqual([
      [1, 2],
      [1, 2, 3, 4],
    ]);
    expect(completedOf(world)).toHaveLength(6);
    expect(runs.most).toBe(2);
  });

  test("keeps the tasks of earlier runs up to the task history limit", async () => {
    const { world } = start(replicated(1), completes);
    for (let run = 1; run <= 7; run += 1) {
      await world.clock.advance(3 * second);
      world.updateService("job", specOf(replicated(1), null, run));
    }
    await world.clock.advance(3 * second);
    expect(
      completedOf(world)
        .map(({ jobIteration }) => jobIteration)
        .sort(),
    ).toEqual([3, 4, 5, 6, 7]);
    expect(world.loop.isIdle()).toBe(true);
  });

  test("moves tasks off drained and down nodes", async () => {
    const { world, runs } = start(replicated(3), {
      ...completes,
      end: () => ({ afterMs: 10 * second, state: "complete" }),
    });
    await world.clock.advance(second);
    world.setNode("n1", { spec: { ...world.node("n1").spec, availability: "drain" } });
    world.offlineNodes.add("n2");
    world.setNode("n2", { state: "down" });
    await world.clock.advance(20 * second);
    expect(slotsOfCompleted(world)).toEqual([1, 2, 3]);
    expect(completedOf(world).map(({ nodeId }) => nodeId)).toEqual(["n3", "n3", "n3"]);
    expect(runs.started).toBe(5);
  });

  test("accepts a completion from a lost node that returns, and does not complete that slot again", async () => {
    const { world } = start(replicated(1), {
      ...healthyPlan,
      end: () => ({ afterMs: 10 * second, state: "complete" }),
    });
    await world.clock.advance(second);
    const [lost] = world.running("job");
    const nodeId = lost?.nodeId ?? "";
    world.offlineNodes.add(nodeId);
    world.setNode(nodeId, { state: "down" });
    await world.clock.advance(2 * second);
    const row = world.tasks("job").find(({ id }) => id === lost?.id);
    if (row === undefined) throw new Error("the lost task is gone");
    const { meta, ...rest } = row;
    const status = { ...row.status, state: "complete" as const };
    world.proposer.commit([
      { table: "tasks", kind: "put", row: { ...rest, status }, expect: meta.version },
    ]);
    await world.clock.advance(30 * second);
    expect(completedOf(world).map(({ id }) => id)).toEqual([lost?.id]);
    expect(world.running("job")).toEqual([]);
  });

  test("loses its tasks when its service is removed", async () => {
    const { world } = start(replicated(3, 1), completes);
    await world.clock.advance(1_500);
    world.removeService("job");
    await world.clock.advance(5 * second);
    expect(world.tasks("job")).toEqual([]);
  });
});

describe("a global job", () => {
  const mode: ServiceMode = { kind: "global-job" };
  const nodes = (world: ClusterFixture) =>
    completedOf(world)
      .map(({ nodeId }) => nodeId)
      .sort();

  test("completes once on each active node, including one that joins later", async () => {
    const { world, runs } = start(mode, completes);
    world.setNode("n3", { spec: { ...world.node("n3").spec, availability: "pause" } });
    await world.clock.advance(3 * second);
    expect(nodes(world)).toEqual(["n1", "n2"]);
    world.addNodes("n4");
    await world.clock.advance(3 * second);
    expect(nodes(world)).toEqual(["n1", "n2", "n4"]);
    newLeader(world);
    await world.clock.advance(3 * second);
    expect(runs.started).toBe(3);
  });

  test("gives up after its attempts on each node", async () => {
    const { world, runs } = start(mode, fails, policy({ maxAttempts: 2 }));
    await world.clock.advance(60 * second);
    expect(runs.started).toBe(9);
    expect(world.tasks("job")).toHaveLength(9);
  });

  test("runs again on a node that was lost before the task completed", async () => {
    const { world } = start(mode, completes);
    await world.clock.advance(500);
    world.offlineNodes.add("n1");
    world.setNode("n1", { state: "down" });
    await world.clock.advance(3 * second);
    expect(nodes(world)).toEqual(["n2", "n3"]);
    world.setNode("n1", { state: "ready" });
    world.restorePower("n1");
    await world.clock.advance(5 * second);
    expect(nodes(world)).toEqual(["n1", "n2", "n3"]);
  });
});
