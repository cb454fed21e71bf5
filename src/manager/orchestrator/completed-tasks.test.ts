import { describe, expect, test } from "vitest";
import { defaultRestart, defaultUpdate } from "../../model/defaults.ts";
import type { ServiceSpec, UpdateConfig } from "../../model/service.ts";
import type { Labels } from "../../model/stored.ts";
import type { RestartPolicy } from "../../model/task.ts";
import { rollBackService } from "../control/services.ts";
import { createClusterFixture, healthyPlan } from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

interface Scenario {
  readonly condition: RestartPolicy["condition"];
  /** With 0, the task completes before it is seen running. */
  readonly afterMs: number;
  /** If true, the tasks of the first version keep running. */
  readonly wasRunning?: boolean;
  readonly order?: UpdateConfig["order"];
  readonly labels?: Labels;
}

/** Updates a service with two replicas to a version whose tasks exit with 0. */
async function update({ condition, afterMs, wasRunning, order, labels = {} }: Scenario) {
  const specOf = (forceUpdate: number): ServiceSpec =>
    testServiceSpec({
      labels,
      mode: { kind: "replicated", replicas: 2 },
      task: testTaskSpec({ forceUpdate, restart: { ...defaultRestart, condition } }),
      update: { ...defaultUpdate, failureAction: "rollback", order: order ?? "stop-first" },
    });
  const world = createClusterFixture(orchestratorControllers);
  world.plan = {
    ...healthyPlan,
    end: ({ spec }) =>
      wasRunning && spec.forceUpdate === 0 ? null : { afterMs, state: "complete" },
  };
  world.addNodes("n1", "n2");
  world.createService("web", specOf(0));
  await world.clock.advance(1_000);
  world.updateService("web", specOf(1));
  await world.clock.advance(60_000);
  const listRuns = () =>
    world
      .tasks("web")
      .map(({ spec, status }) => `${spec.forceUpdate} ${status.state}`)
      .sort();
  return { world, listRuns, status: () => world.service("web").updateStatus };
}

describe.each([
  { condition: "none", afterMs: 200 },
  { condition: "on-failure", afterMs: 200 },
  { condition: "none", afterMs: 0 },
] as const)("with the restart condition $condition, exit code 0 after $afterMs ms", (scenario) => {
  test("completes an update, which runs each task once, and its rollback", async () => {
    const { world, listRuns, status } = await update(scenario);
    expect(status()?.state).toBe("completed");
    expect(listRuns()).toEqual(["0 complete", "0 complete", "1 complete", "1 complete"]);
    const { version } = world.service("web").meta;
    const { group } = rollBackService(world.store.view(), "web", version, world.clock.now());
    world.proposer.commit(group);
    await world.clock.advance(60_000);
    expect(status()?.state).toBe("rollback_completed");
  });

  test("replaces the old tasks of an update that starts first", async () => {
    const { listRuns, status } = await update({
      ...scenario,
      wasRunning: true,
      order: "start-first",
    });
    expect(status()?.state).toBe("completed");
    expect(listRuns()).toEqual(["0 shutdown", "0 shutdown", "1 complete", "1 complete"]);
  });

  test("lets a canary pass", async () => {
    const labels = { "shoal.canary": "1", "shoal.canary.promote": "10s" };
    const { world, status } = await update({ ...scenario, wasRunning: true, labels });
    expect(status()?.state).toBe("completed");
    expect(world.running("web")).toEqual([]);
  });
});

test.each([{}, { "shoal.canary": "1" }])(
  "with the restart condition any and the labels %j, exit code 0 fails the update",
  async (labels) => {
    const { status } = await update({ condition: "any", afterMs: 200, wasRunning: true, labels });
    expect(status()?.state).toBe("rollback_completed");
  },
);

test("a task with an HTTP route fails its update with exit code 0, and the old tasks keep serving", async () => {
  const { listRuns, status } = await update({
    condition: "on-failure",
    afterMs: 0,
    wasRunning: true,
    order: "start-first",
    labels: { "shoal.http": "shop.test:8000" },
  });
  expect(status()?.state).toBe("rollback_completed");
  expect(listRuns()).toEqual(["0 running", "0 running", "1 complete"]);
});
