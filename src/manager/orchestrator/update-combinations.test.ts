// Checks updates in combination with placement, restart policies and node changes. The allocator
// and the placement controller are the real ones.
import { describe, expect, test } from "vitest";
import { defaultUpdate } from "../../model/defaults.ts";
import type { ServiceSpec, UpdateConfig } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { healthyPlan, type Plan } from "../testing/cluster-fixture.ts";
import { PlacedCluster, placedBy, replicas } from "../testing/placed-cluster.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";

type Changes = Omit<Partial<ServiceSpec>, "task" | "update"> & {
  readonly task?: Partial<ServiceSpec["task"]>;
  readonly update?: Partial<UpdateConfig>;
};

const specOf = (version: number, changes: Changes): ServiceSpec =>
  testServiceSpec({
    ...changes,
    task: testTaskSpec({ ...changes.task, forceUpdate: version }),
    update: { ...defaultUpdate, ...changes.update },
  });
const global = { mode: { kind: "global" } } as const;

/** Runs version 0 of the service "web" on three nodes. */
async function deploy(changes: Changes, plan: Plan = healthyPlan) {
  const cluster = new PlacedCluster();
  const { world } = cluster;
  world.plan = plan;
  await cluster.create("web", specOf(0, changes));
  const counts = { runningMin: Number.POSITIVE_INFINITY, runningMax: 0, wantedMax: 0 };
  world.store.watch(() => {
    const running = world.running("web").length;
    const wanted = world.tasks("web").filter(({ desired }) => desired !== "shutdown").length;
    counts.runningMin = Math.min(counts.runningMin, running);
    counts.runningMax = Math.max(counts.runningMax, running);
    counts.wantedMax = Math.max(counts.wantedMax, wanted);
  });
  return {
    cluster,
    world,
    /** The extremes since the deployment. */
    counts,
    first: world.running("web").map(({ id }) => id),
    async update(version: number, more: Changes = {}, forMs = 60_000): Promise<void> {
      world.updateService("web", specOf(version, { ...changes, ...more }));
      await world.clock.advance(forMs);
    },
    state: () => world.service("web").updateStatus?.state,
    versions: () => world.running("web").map(({ spec }) => spec.forceUpdate),
    runningIds: () => world.running("web").map(({ id }) => id),
  };
}

const rejecting = (isRejected: (task: Task) => boolean): Plan => ({
  ...healthyPlan,
  end: (task) => (isRejected(task) ? { afterMs: 0, state: "rejected" } : null),
});
const rejectsVersion1 = rejecting(({ spec }) => spec.forceUpdate === 1);

describe("the order of an update", () => {
  test("with start-first and parallelism 2 runs at most two extra tasks, and never too few", async () => {
    const web = await deploy({ ...replicas(4), update: { order: "start-first", parallelism: 2 } });
    await web.update(1);
    expect([web.state(), web.versions()]).toEqual(["completed", [1, 1, 1, 1]]);
    expect(web.counts).toMatchObject({ runningMin: 4, wantedMax: 6 });
    for (const next of web.world.running("web")) {
      const old = web.world
        .tasks("web")
        .find(({ id, slot }) => slot === next.slot && id !== next.id);
      expect(old?.status.at).toBeGreaterThanOrEqual(next.status.at);
    }
  });

  test.each([
    ["stop-first", { runningMin: 2, runningMax: 3 }],
    ["start-first", { runningMin: 3, runningMax: 4 }],
  ] as const)("of a global service with %s proceeds node by node", async (order, counts) => {
    const web = await deploy({ ...global, update: { order } });
    await web.update(1);
    expect([web.state(), web.versions()]).toEqual(["completed", [1, 1, 1]]);
    expect(web.counts).toMatchObject(counts);
    expect(web.cluster.nodesOf("web")).toEqual(["m1", "w1", "w2"]);
  });
});

describe("an update that fails", () => {
  test("keeps the other tasks while it is paused, and after the earlier spec is applied again", async () => {
    const web = await deploy(replicas(3), rejectsVersion1);
    await web.update(1, {}, 1_000);
    const kept = web.runningIds();
    expect([web.state(), kept.length]).toEqual(["paused", 2]);
    await web.world.clock.advance(60_000);
    expect(web.runningIds()).toEqual(kept);
    await web.update(0);
    expect([web.state(), web.versions()]).toEqual(["completed", [0, 0, 0]]);
    expect(web.runningIds()).toEqual(expect.arrayContaining(kept));
  });

  test("uses the new spec for a slot that is added while it is paused", async () => {
    const web = await deploy(replicas(2), rejectsVersion1);
    await web.update(1);
    expect(web.state()).toBe("paused");
    await web.update(1, replicas(3), 1_000);
    const added = web.world.tasks("web").filter(({ slot }) => slot === 3);
    expect(added.map(({ status }) => status.state)).toContain("rejected");
    expect(added.filter(({ spec }) => spec.forceUpdate !== 1)).toEqual([]);
    web.world.removeService("web");
    await web.world.clock.advance(1_000);
    expect(web.world.tasks("web")).toEqual([]);
  });

  test.each([
    [["w1"], "completed"],
    [["w1", "w2"], "paused"],
  ])("on %j of two nodes, with a failure ratio of 0.5, is %s", async (nodes, state) => {
    const web = await deploy(
      { ...global, task: placedBy("node.role==worker"), update: { maxFailureRatio: 0.5 } },
      rejecting(({ spec, nodeId }) => spec.forceUpdate === 1 && nodes.includes(nodeId ?? "")),
    );
    await web.update(1);
    expect(web.state()).toBe(state);
    const rejected = web.world.tasks("web").filter(({ status }) => status.state === "rejected");
    expect(new Set(rejected.map(({ nodeId }) => nodeId))).toEqual(new Set(nodes));
  });

  test.each([
    ["pause", "paused"],
    ["rollback", "rollback_completed"],
  ] as const)("with start-first and %s never stops an old task", async (failureAction, state) => {
    const update = { order: "start-first", failureAction } as const;
    const web = await deploy({ ...replicas(2), update }, rejectsVersion1);
    await web.update(1);
    expect([web.state(), web.runningIds()]).toEqual([state, web.first]);
    expect(web.counts.runningMin).toBe(2);
    const wanted = web.world.tasks("web").filter(({ desired }) => desired !== "shutdown");
    if (failureAction === "rollback") expect(wanted.map(({ id }) => id)).toEqual(web.first);
  });
});

describe("an update", () => {
  test("unblocks a service that could not be placed", async () => {
    const web = await deploy({ ...replicas(2), task: placedBy("node.labels.none==x") });
    expect(web.cluster.reasonsOf("web")).toHaveLength(2);
    await web.update(0, { task: placedBy() });
    expect([web.state(), web.versions()]).toEqual(["completed", [0, 0]]);
  });

  test("of only the placement replaces only the tasks that no longer match", async () => {
    const web = await deploy(replicas(3));
    await web.update(0, { task: placedBy("node.platform.os==linux") });
    expect(web.runningIds()).toEqual(web.first);
    await web.update(0, { task: placedBy("node.platform.os==linux", "node.role==worker") });
    expect([web.state(), web.versions()]).toEqual(["completed", [0, 0, 0]]);
    expect(web.cluster.nodesOf("web")).not.toContain("m1");
    expect(web.runningIds().filter((id) => web.first.includes(id))).toHaveLength(2);
  });

  test.each([
    ["a reservation", { reservations: { nanoCpus: 0, memoryBytes: 5e9 } }],
    ["a limit", { placement: { ...placedBy().placement, maxReplicas: 1 } }],
  ])("completes if %s allows only one task on each node", async (_, task) => {
    const web = await deploy({ ...replicas(3), task });
    await web.update(1);
    expect([web.state(), web.versions()]).toEqual(["completed", [1, 1, 1]]);
    expect(web.cluster.nodesOf("web")).toEqual(["m1", "w1", "w2"]);
  });

  test("reruns a task that its restart policy would not restart", async () => {
    // A task that exits within the monitoring period counts as failed, even with code 0.
    const restart = { condition: "none", delayNs: 0, maxAttempts: 0, windowNs: 0 } as const;
    const web = await deploy(
      { ...replicas(1), task: { restart }, update: { failureAction: "continue" } },
      { ...healthyPlan, end: () => ({ afterMs: 10, state: "complete" }) },
    );
    const completedSlots = () =>
      web.world
        .tasks("web")
        .flatMap(({ slot, status }) => (status.state === "complete" ? [slot] : []))
        .sort();
    await web.update(0, replicas(2));
    expect(completedSlots()).toEqual([1, 2]);
    await web.update(1, replicas(2));
    expect(completedSlots()).toEqual([1, 1, 2, 2]);
  });

  test.each(["is drained", "dies"])("completes when a node %s meanwhile", async (event) => {
    const web = await deploy({ ...replicas(6), update: { delayNs: 2e9 } });
    await web.update(1, {}, 1_000);
    expect(web.state()).toBe("updating");
    if (event === "dies") {
      web.world.offlineNodes.add("w2");
      web.world.setNode("w2", { state: "down" });
    } else await web.cluster.setAvailability("w2", "drain");
    await web.world.clock.advance(120_000);
    expect(web.state()).toBe("completed");
    const nodes = web.cluster.nodesOf("web");
    expect([nodes.length, new Set(nodes)]).toEqual([6, new Set(["m1", "w1"])]);
  });
});
