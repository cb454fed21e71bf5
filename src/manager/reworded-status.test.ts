/** Gives statuses other words, and tests that the managers decide as they do with the usual ones. */
import { expect, test } from "vitest";
import { runToCompletion } from "../lib/steps.ts";
import { defaultUpdate } from "../model/defaults.ts";
import { currentLevel } from "../model/feature-level.ts";
import type { ServiceSpec } from "../model/service.ts";
import type { Task, TaskStatus } from "../model/task.ts";
import { type TaskReason, taskError } from "../model/task-reason.ts";
import { updateMessage } from "../model/update-reason.ts";
import { updateRow } from "../store/actions.ts";
import { progressDeadlineMs } from "./common/limits.ts";
import { controlRollout } from "./control/rollouts.ts";
import { statusTextLengthMax } from "./dispatcher/limits.ts";
import { parseStatusReport, storeStatus } from "./dispatcher/reports.ts";
import { assessService } from "./health/service-health.ts";
import { orchestratorControllers } from "./orchestrator/controllers.ts";
import { createClusterFixture, healthyPlan } from "./testing/cluster-fixture.ts";
import { testDescription, testServiceSpec } from "./testing/rows.ts";

const otherWords = "something else";

async function start(overrides: Partial<ServiceSpec> = {}) {
  const fixture = createClusterFixture(orchestratorControllers);
  const { store, clock, proposer } = fixture;
  fixture.addNodes("n1");
  fixture.setNode("n1", { description: testDescription({ featureLevel: currentLevel }) });
  const mode = { kind: "replicated", replicas: 1 } as const;
  const spec = testServiceSpec({ name: "web", mode, ...overrides });
  fixture.createService("web", spec);
  await clock.advance(1_000);
  const liveTask = () => fixture.tasks("web").find(({ desired }) => desired === "running") as Task;
  return {
    fixture,
    clock,
    liveTask,
    status: () => fixture.service("web").updateStatus,
    assess: () => runToCompletion(assessService(fixture.service("web"), store.view(), clock.now())),
    async update() {
      fixture.updateService("web", { ...spec, task: { ...spec.task, forceUpdate: 1 } });
      await clock.advance(1_000);
    },
    control(operation: "pause" | "resume") {
      proposer.commit(controlRollout(store.view(), "web", operation, clock.now()).group);
    },
    /** Stores a status as the dispatcher does. */
    report(changes: Partial<Record<keyof TaskStatus, unknown>>) {
      const task = liveTask();
      const report = parseStatusReport({ taskId: task.id, status: { ...task.status, ...changes } });
      const action = report && storeStatus(task, "n1", report.status, clock.now());
      if (action === null) throw new Error("the report was ignored");
      proposer.commit([action]);
    },
    rewordUpdate() {
      const service = fixture.service("web");
      if (service.updateStatus === null) throw new Error("the service has no update");
      const reworded = updateMessage(otherWords, service.updateStatus.reason);
      const updateStatus = { ...service.updateStatus, ...reworded };
      proposer.commit([updateRow("services", service, { updateStatus })]);
    },
  };
}

test.for<[TaskReason | undefined, string]>([
  [{ kind: "node-blocked" }, "updating"],
  [undefined, "paused"],
])("after its deadline, an update whose task waits for %j is %s", async ([reason, state]) => {
  const swarm = await start({ update: defaultUpdate });
  swarm.fixture.plan = { ...healthyPlan, startMs: () => null };
  await swarm.update();
  swarm.report({ state: "starting", ...taskError(otherWords, reason) });
  await swarm.clock.advance(2 * progressDeadlineMs);
  expect(swarm.status()?.state).toBe(state);
});

test.for<[TaskReason, object]>([
  [{ kind: "ended-with-node" }, { state: "healthy", recentFailures: 0 }],
  [{ kind: "task-out-of-memory" }, { advice: expect.stringContaining("--limit-memory") }],
  [{ kind: "node-out-of-memory" }, { advice: expect.stringContaining("--reserve-memory") }],
])("the verdict on tasks that keep failing follows %j", async ([reason, verdict]) => {
  const swarm = await start();
  for (let count = 0; count < 4; count++) {
    swarm.report({ state: "failed", exitCode: 137, ...taskError(otherWords, reason) });
    await swarm.clock.advance(10_000);
  }
  expect(swarm.assess()).toMatchObject(verdict);
});

test.for([otherWords, "x".repeat(statusTextLengthMax + 1)])(
  "%# a task that is not ready is recognized by its reason",
  async (text) => {
    const swarm = await start();
    swarm.report({ isUnready: true, ...taskError(text, { kind: "not-ready" }) });
    expect(swarm.assess().state).toBe("not-ready");
  },
);

test("a node of an earlier release is understood without a reason", async () => {
  const swarm = await start();
  swarm.report({ isUnready: true, error: "not ready: status 503" });
  expect(swarm.assess().state).toBe("not-ready");
});

test.for([
  null,
  "not-ready",
  { kind: "not-ready" },
  taskError(otherWords, { kind: "of-a-later-release" } as never).reason,
  taskError(otherWords, { kind: "no-suitable-node", isNodeBlocked: true }).reason,
])("a status whose node reports the reason %j is stored without it", async (reason) => {
  const swarm = await start();
  swarm.report({ error: otherWords, reason });
  expect(swarm.liveTask().status.error).toBe(otherWords);
  expect(swarm.liveTask().status).not.toHaveProperty("reason");
});

test("held canaries have the same verdict in other words", async () => {
  const swarm = await start({ labels: { "shoal.canary": "1" } });
  await swarm.update();
  const verdict = swarm.assess();
  expect(verdict.state).toBe("held");
  swarm.rewordUpdate();
  expect(swarm.assess()).toEqual(verdict);
});

test("an update that a user has paused in other words is resumed", async () => {
  const swarm = await start();
  swarm.fixture.plan = { ...healthyPlan, startMs: () => null };
  await swarm.update();
  swarm.control("pause");
  await swarm.clock.advance(1_000);
  swarm.rewordUpdate();
  await swarm.clock.advance(1_000);
  expect([swarm.status()?.message, swarm.assess().state]).toEqual([otherWords, "held"]);
  swarm.control("resume");
  await swarm.clock.advance(1_000);
  expect(swarm.status()?.message).toBe("update in progress");
});
