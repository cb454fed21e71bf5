/** Tests how placement, restarts, updates and verdicts treat nodes with conditions. */
import { expect, test } from "vitest";
import { runToCompletion } from "../../lib/steps.ts";
import { defaultUpdate } from "../../model/defaults.ts";
import type { ConditionEffect } from "../../model/node.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { Placement, TaskSpec } from "../../model/task.ts";
import { aMount } from "../../model/testing/rows.ts";
import { updateRow } from "../../store/actions.ts";
import { progressDeadlineMs } from "../common/limits.ts";
import { assessService } from "../health/service-health.ts";
import { placementController } from "../placement/placement.ts";
import { createClusterFixture, healthyPlan } from "../testing/cluster-fixture.ts";
import { testDescription, testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

const replicas = (count: number) => ({ kind: "replicated", replicas: count }) as const;
const placed = (placement: Partial<Placement>): Partial<TaskSpec> => ({
  placement: { constraints: [], spreadOver: [], maxReplicas: 0, platforms: [], ...placement },
});
const withVolume = {
  container: {
    ...testTaskSpec().container,
    mounts: [aMount({ kind: "volume", source: "data", target: "/data" })],
  },
};

function swarm(overrides: Partial<ServiceSpec> = {}, task: Partial<TaskSpec> = {}) {
  const fixture = createClusterFixture(orchestratorControllers, 1, 5, [placementController]);
  fixture.addNodes("n1", "n2", "n3");
  const spec = testServiceSpec({ mode: replicas(3), task: testTaskSpec(task), ...overrides });
  return {
    fixture,
    setCondition(id: string, effect: ConditionEffect | null) {
      const conditions = effect === null ? [] : [{ kind: "disk-full", effect, message: "full" }];
      fixture.setNode(id, { description: testDescription({ hostname: id, conditions }) });
    },
    async create() {
      fixture.createService("s", spec);
      await fixture.clock.advance(1_000);
    },
    update(changes: Partial<TaskSpec> = {}) {
      fixture.updateService("s", { ...spec, task: { ...spec.task, forceUpdate: 1, ...changes } });
    },
    nodes: () =>
      fixture
        .running("s")
        .map(({ nodeId }) => nodeId)
        .sort(),
    updateState: () => fixture.service("s").updateStatus?.state,
    verdict: () =>
      runToCompletion(
        assessService(fixture.service("s"), fixture.store.view(), fixture.clock.now()),
      ),
  };
}

test.for<[(ConditionEffect | null)[], Partial<TaskSpec>, string[]]>([
  [["warn", null, null], {}, ["n1", "n2", "n3"]],
  [["avoid", "block", null], {}, ["n3", "n3", "n3"]],
  [["avoid", "block", null], placed({ maxReplicas: 2 }), ["n1", "n3", "n3"]],
  [["avoid", "avoid", "avoid"], {}, ["n1", "n2", "n3"]],
  [["block", "block", "block"], {}, []],
])("nodes with the effects %j get the tasks that they should", async ([effects, task, nodes]) => {
  const it = swarm({}, task);
  for (const [index, effect] of effects.entries()) it.setCondition(`n${index + 1}`, effect);
  await it.create();
  expect(it.nodes()).toEqual(nodes);
});

test("an update moves tasks off a blocked node, and completes", async () => {
  const it = swarm({ mode: replicas(9), update: { ...defaultUpdate, parallelism: 0 } });
  await it.create();
  it.setCondition("n1", "block");
  it.update();
  await it.fixture.clock.advance(30_000);
  expect(it.updateState()).toBe("completed");
  expect(it.nodes()).toHaveLength(9);
  expect(it.nodes()).not.toContain("n1");
});

test.for<[string, Partial<ServiceSpec>, Partial<TaskSpec>]>([
  ["a global service", { mode: { kind: "global" } }, {}],
  ["one replica for each node", {}, placed({ maxReplicas: 1 })],
  ["a constraint", { mode: replicas(1) }, placed({ constraints: ["node.id==n1"] })],
  ["a local volume", {}, withVolume],
  ["a sticky service", { labels: { "shoal.placement.sticky": "true" } }, {}],
  [
    "start-first",
    { mode: { kind: "global" }, update: { ...defaultUpdate, order: "start-first" } },
    {},
  ],
])(
  "with %s, an update keeps the task of a blocked node until it recovers",
  async ([, spec, task]) => {
    const it = swarm(spec, task);
    await it.create();
    const before = it.fixture.running("s");
    it.setCondition("n1", "block");
    it.update();
    await it.fixture.clock.advance(2 * progressDeadlineMs);
    const kept = it.fixture.running("s").filter(({ id }) => before.some((old) => old.id === id));
    expect(kept.map(({ nodeId }) => nodeId)).toEqual(["n1"]);
    expect(it.nodes()).toHaveLength(before.length);
    expect(it.verdict()).toMatchObject({
      state: "waiting",
      error: "node n1 cannot start tasks (disk-full)",
    });
    it.setCondition("n1", null);
    await it.fixture.clock.advance(30_000);
    expect(it.updateState()).toBe("completed");
    expect(it.fixture.running("s").map((row) => row.spec.forceUpdate)).toEqual(before.map(() => 1));
  },
);

test("if all nodes are blocked, an update stops no task", async () => {
  const it = swarm();
  await it.create();
  for (const id of ["n1", "n2", "n3"]) it.setCondition(id, "block");
  it.update();
  await it.fixture.clock.advance(2 * progressDeadlineMs);
  expect(it.fixture.tasks("s").map(({ desired }) => desired)).toEqual(Array(3).fill("running"));
  it.setCondition("n2", null);
  await it.fixture.clock.advance(30_000);
  expect([it.updateState(), it.nodes()]).toEqual(["completed", ["n2", "n2", "n2"]]);
});

test("an update that adds a constraint for a blocked node stops no task", async () => {
  const it = swarm({ mode: replicas(1) });
  it.setCondition("n3", "block");
  await it.create();
  it.update(placed({ constraints: ["node.id==n3"] }));
  await it.fixture.clock.advance(10_000);
  expect(it.nodes()).toEqual(["n1"]);
  it.setCondition("n3", null);
  await it.fixture.clock.advance(30_000);
  expect(it.nodes()).toEqual(["n3"]);
});

test.for<[string, Partial<ServiceSpec>]>([
  ["a service", { mode: replicas(1) }],
  ["a job", { mode: { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } }],
])(
  "the unstarted task of %s leaves a blocked node, whatever its restart policy",
  async ([, spec]) => {
    const restart = {
      condition: "none",
      delayNs: null,
      maxAttempts: null,
      windowNs: null,
    } as const;
    const it = swarm(spec, { restart });
    it.fixture.plan = { ...healthyPlan, startMs: ({ nodeId }) => (nodeId === "n1" ? null : 50) };
    await it.create();
    it.setCondition("n1", "block");
    await it.fixture.clock.advance(1_000);
    expect(it.nodes()).toEqual(["n2"]);
    expect(it.verdict()).toMatchObject({ recentFailures: 0, error: null });
  },
);

test.for([
  [null, ["n1"]],
  ["this node cannot start tasks (disk-full): no space left on device", ["n2"]],
] as const)("a starting task whose error is %j ends up on %j", async ([error, nodes]) => {
  const it = swarm({ mode: replicas(1) });
  const { fixture } = it;
  fixture.plan = { ...healthyPlan, startMs: () => 5_000 };
  await it.create();
  const report = (text: string | null) => {
    for (const task of fixture.tasks("s")) {
      const status = { ...task.status, state: "starting", error: text } as const;
      fixture.proposer.commit([updateRow("tasks", task, { status })]);
    }
  };
  report(null);
  it.setCondition("n1", "block");
  await fixture.clock.advance(100);
  report(error);
  await fixture.clock.advance(20_000);
  expect(it.nodes()).toEqual(nodes);
});

test.for<[string, Partial<ServiceSpec>, Partial<TaskSpec>]>([
  ["an update", { mode: replicas(1) }, withVolume],
  [
    "a canary",
    { mode: replicas(1), labels: { "shoal.canary": "1", "shoal.canary.promote": "5s" } },
    placed({ constraints: ["node.id==n1"] }),
  ],
])("%s whose node is blocked for a long time does not fail", async ([, spec, task]) => {
  const it = swarm(spec, task);
  await it.create();
  it.fixture.plan = { ...healthyPlan, startMs: () => 5_000 };
  it.update();
  await it.fixture.clock.advance(1_000);
  it.setCondition("n1", "block");
  await it.fixture.clock.advance(3 * progressDeadlineMs);
  expect(it.updateState()).toBe("updating");
  it.setCondition("n1", null);
  await it.fixture.clock.advance(60_000);
  expect([it.updateState(), it.nodes()]).toEqual(["completed", ["n1"]]);
});

test("a task does not leave its data on a blocked node until the node is drained", async () => {
  const it = swarm({ mode: replicas(1) }, withVolume);
  it.fixture.plan = { ...healthyPlan, end: () => ({ afterMs: 2_000, state: "failed" }) };
  await it.create();
  it.fixture.plan = healthyPlan;
  it.setCondition("n1", "block");
  await it.fixture.clock.advance(progressDeadlineMs);
  expect(it.nodes()).toEqual([]);
  expect(it.verdict().error).toContain('run "shoal node update --availability drain n1"');
  it.fixture.setNode("n1", { spec: { ...it.fixture.node("n1").spec, availability: "drain" } });
  await it.fixture.clock.advance(10_000);
  expect(it.nodes()).toEqual(["n2"]);
});

test("a drain is not advised if no other node could take the task", async () => {
  const it = swarm(
    { mode: replicas(1) },
    { ...withVolume, ...placed({ constraints: ["node.id==n1"] }) },
  );
  it.fixture.plan = { ...healthyPlan, end: () => ({ afterMs: 2_000, state: "failed" }) };
  await it.create();
  it.setCondition("n1", "block");
  await it.fixture.clock.advance(progressDeadlineMs);
  expect(it.verdict().error).toMatch(/the task starts when the node recovers$/);
});

test("memory that is reserved for the host is not given to tasks, and evicts none", async () => {
  const it = swarm({}, { reservations: { nanoCpus: 0, memoryBytes: 7_900_000_000 } });
  const reserve = (id: string) =>
    it.fixture.setNode(id, { description: testDescription({ reservedMemoryBytes: 400_000_000 }) });
  reserve("n1");
  await it.create();
  reserve("n2");
  await it.fixture.clock.advance(10_000);
  expect(it.nodes()).toEqual(["n2", "n3"]);
});
