import { describe, expect, test } from "vitest";
import { defaultUpdate } from "../../model/defaults.ts";
import type { ServiceSpec, UpdateConfig } from "../../model/service.ts";
import type { Labels } from "../../model/stored.ts";
import { notReadyError, type TaskError, wrongPortError } from "../../model/task-reason.ts";
import { rollBackService } from "../control/services.ts";
import { parseStatusReport, storeStatus } from "../dispatcher/reports.ts";
import { createClusterFixture, healthyPlan } from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

const nowhere = "it does not listen on port 8080 of the label shoal.http";
const elsewhere = `${nowhere}, but on 8000`;
const unchecked = { isHealthy: false, startPeriodMs: 0 };

/** Begins an update whose task starts only when the test says so. */
async function beginUpdate(labels: Labels, failureAction: UpdateConfig["failureAction"]) {
  const specOf = (forceUpdate: number): ServiceSpec =>
    testServiceSpec({
      labels,
      mode: { kind: "replicated", replicas: 1 },
      task: testTaskSpec({ forceUpdate }),
      update: { ...defaultUpdate, failureAction, order: "start-first" },
    });
  const world = createClusterFixture(orchestratorControllers);
  const { clock, proposer } = world;
  world.addNodes("n1");
  world.createService("web", specOf(0));
  await clock.advance(1_000);
  world.plan = { ...healthyPlan, startMs: () => null };
  world.updateService("web", specOf(1));
  await clock.advance(1_000);
  return {
    world,
    status: () => world.service("web").updateStatus,
    /** Reports the error of the new task as its node would. Null means that it runs. */
    report(error: TaskError | null) {
      const task = world
        .tasks("web")
        .find(({ desired, status }) => desired === "running" && status.state !== "running");
      const state = error === null ? "running" : "starting";
      const status = { ...task?.status, error: null, ...error, state };
      const parsed = parseStatusReport({ taskId: task?.id, status });
      const action = parsed && storeStatus(task, "n1", parsed.status, clock.now());
      if (action === null) throw new Error("the report was not stored");
      proposer.commit([action]);
    },
  };
}

describe.each<[string, Labels]>([
  ["an update", {}],
  ["a canary", { "shoal.canary": "1" }],
])("%s", (_, labels) => {
  test.each<[string, TaskError, number]>([
    ["listens on another port", wrongPortError(elsewhere, unchecked), 60],
    [
      "is healthy on another port",
      wrongPortError(elsewhere, { ...unchecked, isHealthy: true }),
      20,
    ],
    ["has a start period", wrongPortError(elsewhere, { isHealthy: true, startPeriodMs: 3e5 }), 300],
    ["has a long one", wrongPortError(elsewhere, { isHealthy: true, startPeriodMs: 9e5 }), 599],
    ["listens on another port of an older node", notReadyError(elsewhere), 60],
  ])("whose task %s fails in time, and keeps the diagnosis", async (_, error, seconds) => {
    const { world, status, report } = await beginUpdate(labels, "rollback");
    const serving = world.running("web");
    report(error);
    await world.clock.advance((seconds - 2) * 1_000);
    expect(status()?.state).toBe("updating");
    await world.clock.advance(8_000);
    expect(status()).toMatchObject({
      state: "rollback_completed",
      message: expect.stringContaining(elsewhere),
      failure: expect.stringContaining(elsewhere),
    });
    expect(world.running("web")).toEqual(serving);
  });

  test("whose task listens nowhere has ten minutes, and keeps the last reason from viewers", async () => {
    const { world, status, report } = await beginUpdate(labels, "rollback");
    report(wrongPortError(elsewhere, unchecked));
    await world.clock.advance(30_000);
    report(notReadyError(nowhere));
    await world.clock.advance(560_000);
    expect(status()?.state).toBe("updating");
    await world.clock.advance(20_000);
    expect(status()?.failure).toContain(nowhere);
    expect(status()?.message).toMatch(/did not (run|start) within 10/);
    expect(status()?.message).not.toContain(nowhere);
  });

  test("whose task opens its ports one after the other does not fail", async () => {
    const { world, status, report } = await beginUpdate(labels, "rollback");
    for (const error of [notReadyError(nowhere), wrongPortError(elsewhere, unchecked), null]) {
      await world.clock.advance(50_000);
      report(error);
    }
    await world.clock.advance(120_000);
    expect(status()?.state).not.toMatch(/rollback/);
  });
});

test("a new leader pauses the update in time, names the port, and leaves the task alone", async () => {
  const { world, status, report } = await beginUpdate({}, "pause");
  report(wrongPortError(elsewhere, unchecked));
  await world.clock.advance(30_000);
  world.loop.stop();
  world.loop.start();
  await world.clock.advance(31_000);
  expect(status()?.message).toMatch(/^update paused due to failure of task \w+ to start: .* 8000$/);
  expect(world.tasks("web").map(({ desired }) => desired)).toEqual(["running", "running"]);
});

test("the task of a rollback keeps its ten minutes", async () => {
  const { world, status, report } = await beginUpdate({}, "pause");
  report(null);
  await world.clock.advance(10_000);
  const { version } = world.service("web").meta;
  world.proposer.commit(
    rollBackService(world.store.view(), "web", version, world.clock.now()).group,
  );
  await world.clock.advance(1_000);
  report(wrongPortError(elsewhere, unchecked));
  await world.clock.advance(590_000);
  expect(status()?.state).toBe("rollback_started");
});
