import { expect, test } from "vitest";
import { after } from "../../lib/clock.ts";
import { runToCompletion } from "../../lib/steps.ts";
import { defaultUpdate } from "../../model/defaults.ts";
import { currentLevel } from "../../model/feature-level.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { RestartPolicy } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import { lookUp } from "../common/lookup.ts";
import { controlRollout } from "../control/rollouts.ts";
import { createService, updateService } from "../control/services.ts";
import { orchestratorControllers } from "../orchestrator/controllers.ts";
import { placementController } from "../placement/placement.ts";
import { createClusterFixture, healthyPlan, type Plan } from "../testing/cluster-fixture.ts";
import { createTestRandom } from "../testing/random.ts";
import { testDescription, testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { assessService } from "./service-health.ts";

const two = { kind: "replicated", replicas: 2 } as const;
const job = { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } as const;
const ends = (state: "failed" | "complete" | "rejected", afterMs: number): Plan => ({
  ...healthyPlan,
  end: () => ({ state, afterMs }),
});
const restart = (policy: Partial<RestartPolicy>) =>
  testTaskSpec({
    restart: { condition: "any", delayNs: null, maxAttempts: null, windowNs: null, ...policy },
  });
const placement = {
  constraints: ["node.labels.a==b"],
  spreadOver: [],
  maxReplicas: 0,
  platforms: [],
};

function start(spec: Partial<ServiceSpec>, plan: Plan, historyLimit = 5) {
  const fixture = createClusterFixture(orchestratorControllers, 1, historyLimit, [
    placementController,
  ]);
  fixture.addNodes("n1", "n2");
  for (const id of ["n1", "n2"]) {
    fixture.setNode(id, {
      description: testDescription({ hostname: id, featureLevel: currentLevel }),
    });
  }
  fixture.plan = plan;
  const { store, clock, proposer } = fixture;
  const fullSpec = testServiceSpec({ name: "pay", mode: two, ...spec });
  const { id, group } = createService(store.view(), fullSpec, createTestRandom(3), clock.now());
  proposer.commit(group);
  const assess = () =>
    runToCompletion(assessService(fixture.service(id), fixture.store.view(), fixture.clock.now()));
  return { fixture, assess };
}

test.for<[string, Partial<ServiceSpec>, Plan, RegExp, number]>([
  ["healthy", {}, healthyPlan, /^2 of 2 tasks running$/, 2],
  ["stopped", { mode: { kind: "replicated", replicas: 0 } }, healthyPlan, /scaled to 0/, 0],
  ["stopped", { task: restart({ condition: "on-failure" }) }, ends("complete", 10), /finished/, 0],
  ["starting", {}, { ...healthyPlan, startMs: () => null }, /^0 of 2 tasks running$/, 2],
  ["waiting", { task: testTaskSpec({ placement }) }, healthyPlan, /cannot be placed/, 2],
  ["crash-loop", {}, ends("failed", 12_000), /^failed 1\d times in 2 min/, 2],
  ["crash-loop", {}, ends("complete", 1_000), /^failed \d+ times/, 2],
  ["crash-loop", {}, ends("rejected", 0), /next try in \d s, 0 of 2/, 2],
  ["given-up", { task: restart({ maxAttempts: 2 }) }, ends("failed", 10), /after 3 tries/, 2],
  ["completed", { mode: job }, ends("complete", 10), /^1 of 1 tasks completed$/, 0],
  ["running", { mode: job }, healthyPlan, /^0 of 1 tasks completed$/, 1],
  [
    "failed",
    { mode: job, task: restart({ condition: "none" }) },
    ends("failed", 10),
    /not rest/,
    0,
  ],
  [
    "scheduled",
    { mode: job, labels: { "shoal.schedule": "30 2 * * *" } },
    healthyPlan,
    /02:30 UTC/,
    0,
  ],
])("%# the verdict is $0", async ([state, spec, plan, summary, wanted]) => {
  const { fixture, assess } = start(spec, plan);
  await fixture.clock.advance(110_000);
  expect(assess()).toMatchObject({ state, summary: expect.stringMatching(summary), wanted });
});

test("the advice quotes a constraint that no node meets", async () => {
  const { fixture, assess } = start({ task: testTaskSpec({ placement }) }, healthyPlan);
  await fixture.clock.advance(1_000);
  expect(assess().advice).toContain(`no node meets the constraint "${placement.constraints[0]}"`);
});

test.for([5, 0])(
  "with a task history of %i, a crash loop stays visible while its tasks run, and ends when they stay up",
  async (historyLimit) => {
    const { fixture, assess } = start({}, ends("failed", 12_000), historyLimit);
    await fixture.clock.advance(60_000);
    for (let second = 0; second < 40; second++) {
      await fixture.clock.advance(1_000);
      expect(assess().state).toBe("crash-loop");
    }
    fixture.plan = healthyPlan;
    await fixture.clock.advance(100_000);
    expect(assess()).toMatchObject({ state: "healthy", summary: expect.stringMatching(/failed/) });
  },
);

test("a crash loop that has ended does not explain a later outage", async () => {
  const { fixture, assess } = start({}, ends("failed", 1_000));
  await fixture.clock.advance(30_000);
  fixture.plan = healthyPlan;
  await fixture.clock.advance(60_000);
  for (const id of ["n1", "n2"]) fixture.setNode(id, { state: "down" });
  await fixture.clock.advance(20_000);
  expect(assess().state).toBe("waiting");
});

test("tasks that end with their node are not in a crash loop", async () => {
  const { fixture, assess } = start({}, healthyPlan);
  const error = "task: non-zero exit (137): the actual exit code is unknown";
  for (let outage = 0; outage < 4; outage++) {
    await fixture.clock.advance(30_000);
    for (const task of [...fixture.store.view().table("tasks").all()]) {
      if (task.status.state !== "running") continue;
      const appliedAt = fixture.clock.now();
      const status = { ...task.status, state: "failed", error, exitCode: 137, appliedAt } as const;
      fixture.proposer.commit([updateRow("tasks", task, { status })]);
    }
  }
  await fixture.clock.advance(10_000);
  expect(assess()).toMatchObject({ state: "healthy", running: 2, recentFailures: 0 });
});

test("a crash loop shows its age, which survives scaling and ends with a recovery", async () => {
  const { fixture, assess } = start({}, ends("failed", 12_000));
  await fixture.clock.advance(10.5 * 60_000);
  expect(assess().summary).toMatch(/^failing for 10 min, failed \d+ times in the last \d min/);
  const [service] = fixture.store.view().table("services").all();
  if (service)
    fixture.updateService(service.id, { ...service.spec, mode: { ...two, replicas: 3 } });
  await fixture.clock.advance(6 * 60_000);
  expect(assess().summary).toMatch(/^failing for 16 min/);
  fixture.plan = ends("failed", 3_600_000);
  await fixture.clock.advance(60_000);
  fixture.plan = ends("failed", 12_000);
  await fixture.clock.advance(3_600_000 + 60_000);
  expect(assess()).toMatchObject({
    state: "crash-loop",
    summary: expect.stringMatching(/^failed/),
  });
});

test("a task that runs but is not ready is not reported as one that cannot start", async () => {
  const { fixture, assess } = start({}, healthyPlan);
  await fixture.clock.advance(5_000);
  const [task] = fixture.store.view().table("tasks").all();
  const unready = { error: "not ready: GET /ready: status 503", isUnready: true };
  if (task)
    fixture.proposer.commit([updateRow("tasks", task, { status: { ...task.status, ...unready } })]);
  expect(assess()).toMatchObject({
    state: "not-ready",
    summary: "a task runs but is not ready, 1 of 2 tasks receive connections",
    error: unready.error,
  });
});

async function updateToTypo(spec: Partial<ServiceSpec>) {
  const started = start(spec, healthyPlan);
  const { store, clock, proposer } = started.fixture;
  await clock.advance(10_000);
  const { id, meta, spec: current } = lookUp(store.view(), "services", "pay");
  const next = { ...current, task: { ...current.task, placement } };
  proposer.commit(updateService(store.view(), id, meta.version, next, clock.now()).group);
  await clock.advance(20_000);
  return started;
}

test("a canary that fits on no node is explained, with a next step", async () => {
  const { assess } = await updateToTypo({ labels: { "shoal.canary": "1" } });
  expect(assess()).toMatchObject({
    state: "waiting",
    running: 2,
    error: expect.stringContaining("no suitable node"),
    advice: expect.stringContaining('"shoal service abort pay"'),
  });
});

test("a change of a node stops no old task while an update with wrong constraints waits", async () => {
  const { assess, fixture } = await updateToTypo({ labels: { "shoal.canary": "1" } });
  for (const id of ["n1", "n2"]) {
    fixture.setNode(id, { spec: { ...fixture.node(id).spec, labels: { rack: "a" } } });
  }
  await fixture.clock.advance(5_000);
  expect(assess().running).toBe(2);
});

test("the command that is advised for a paused rollback completes it", async () => {
  const update = { ...defaultUpdate, failureAction: "rollback" } as const;
  const { fixture, assess } = start({ update }, healthyPlan);
  const { store, clock, proposer } = fixture;
  await clock.advance(1_000);
  fixture.plan = { ...healthyPlan, end: () => ({ state: "failed", afterMs: 100 }) };
  const { id, spec, meta } = lookUp(store.view(), "services", "pay");
  const next = { ...spec, task: { ...spec.task, forceUpdate: 1 } };
  proposer.commit(updateService(store.view(), id, meta.version, next, clock.now()).group);
  await clock.advance(30_000);
  expect(fixture.service(id).updateStatus?.state).toBe("rollback_paused");
  expect(assess().advice).toContain('"shoal service resume pay"');

  fixture.plan = healthyPlan;
  proposer.commit(controlRollout(store.view(), "pay", "resume", clock.now()).group);
  await clock.advance(120_000);
  expect(fixture.service(id).updateStatus?.state).toBe("rollback_completed");
  expect(fixture.running(id)).toHaveLength(2);
});

test.each([
  [-60_000, "waiting"],
  [-1_000, "starting"],
  [300_000, "waiting"],
])(
  "a reason to wait that is dated %d ms from now gives the verdict %s",
  async (offsetMs, state) => {
    const { fixture, assess } = start({}, { ...healthyPlan, startMs: () => null });
    await fixture.clock.advance(1_000);
    const at = after(fixture.clock.now(), offsetMs);
    for (const task of [...fixture.store.view().table("tasks").all()]) {
      const status = { ...task.status, error: "waiting for a volume", at };
      fixture.proposer.commit([updateRow("tasks", task, { status })]);
    }
    expect(assess().state).toBe(state);
  },
);
