import { describe, expect, test } from "vitest";
import { runToCompletion } from "../../lib/steps.ts";
import { parseSchedule } from "../../model/schedule.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { instant } from "../../model/testing/rows.ts";
import { assessService } from "../health/service-health.ts";
import {
  type ClusterFixture,
  createClusterFixture,
  healthyPlan,
} from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";
import { decideNextRun } from "./schedule.ts";

const minute = 60_000;
const hour: number = 60 * minute;
const at = (hours: number, minutes = 0) => instant(hours * hour + minutes * minute);

describe("the next run of an hourly job", () => {
  test.each([
    ["waits for its time", {}, at(1), at(1), at(1, 30), at(2)],
    ["begins when it is due", {}, at(1), at(1, 10), at(2), "now"],
    ["is not due while the last one works", {}, at(1), null, at(2), null],
    ["was due during the last one, which is over", {}, at(1), at(2, 10), at(2, 11), at(3)],
    ["takes the place of the last one", { overlap: "replace" }, at(1), null, at(2), "now"],
    ["is made up for when nobody led", {}, at(1), at(1, 10), at(5, 30), "now"],
    ["is left out when nobody led", { missed: "skip" }, at(1), at(1, 10), at(5, 30), at(6)],
    ["is a little late", { missed: "skip" }, at(1), at(1, 10), instant(at(2) + 9_000), "now"],
  ] as const)("%s", (_what, options, since, endedAt, now, next) => {
    const labels = Object.entries(options).map(([name, word]) => [`shoal.schedule.${name}`, word]);
    const schedule = parseSchedule({
      "shoal.schedule": "0 * * * *",
      ...Object.fromEntries(labels),
    });
    if (schedule === null) throw new Error("no schedule");
    expect(decideNextRun(schedule, since, endedAt, now)).toBe(next);
  });
});

const specOf = (forceUpdate: number, labels: ServiceSpec["labels"] = {}): ServiceSpec =>
  testServiceSpec({
    name: "job",
    labels: { "shoal.schedule": "*/10 * * * *", ...labels },
    mode: { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 2 },
    task: testTaskSpec({ forceUpdate }),
  });

/** Creates a test cluster and counts the tasks that run. */
function start(): { readonly world: ClusterFixture; readonly runs: () => number } {
  const world = createClusterFixture(orchestratorControllers);
  world.plan = { ...healthyPlan, end: () => ({ afterMs: 1_000, state: "complete" }) };
  let runs = 0;
  world.store.watch(({ changes }) => {
    for (const { table, before, after } of changes) {
      if (table !== "tasks" || before?.status.state === "running") continue;
      if (after?.status.state === "running") runs += 1;
    }
  });
  world.addNodes("n1");
  world.createService("job", specOf(0));
  return { world, runs: () => runs };
}

describe("a job with a schedule", () => {
  test("runs on schedule under any leader, and not when it is created or updated", async () => {
    const { world, runs } = start();
    expect(world.service("job").job?.startedAt).toBeNull();
    world.updateService("job", specOf(0, { other: "label" }));
    // The test's clock starts 6 minutes 40 s before a scheduled time.
    await world.clock.advance(6 * minute);
    expect(runs()).toBe(0);
    await world.clock.advance(minute);
    expect(runs()).toBe(2);
    world.loop.stop();
    world.loop.start();
    await world.clock.advance(9 * minute);
    expect(runs()).toBe(2);
    await world.clock.advance(minute);
    expect(runs()).toBe(4);
    expect(world.service("job").job?.iteration).toBe(1);
  });

  test("runs immediately when it is forced", async () => {
    const { world, runs } = start();
    world.updateService("job", specOf(1));
    await world.clock.advance(minute);
    expect(runs()).toBe(2);
  });
});

test.each([
  ["back by an hour repeats no run", -hour, 0],
  ["back by a day counts at once", -24 * hour, 4],
  ["forward by a day makes up for one run", 24 * hour, 6],
])("a clock that is set %s", async (_what, byMs, more) => {
  const { world, runs } = start();
  await world.clock.advance(8 * minute);
  const before = runs();
  world.clock.jump(byMs);
  await world.clock.advance(20 * minute);
  expect(runs() - before).toBe(more);
});

describe.each([
  { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 },
  { kind: "global-job" },
] as const)("a $kind that hangs", (mode) => {
  function startHanging(labels: ServiceSpec["labels"]) {
    const { world, runs } = start();
    world.plan = healthyPlan;
    const spec = { ...specOf(0, labels), name: "hung", mode };
    world.updateService("job", specOf(0, { "shoal.schedule": "@yearly" }));
    world.createService("hung", spec);
    // The fixture creates rows in the past, and an update restarts the schedule.
    world.updateService("hung", spec);
    const health = () =>
      runToCompletion(assessService(world.service("hung"), world.store.view(), world.clock.now()));
    return { world, runs, health };
  }

  test("keeps running without a timeout, and counts the skipped runs", async () => {
    const { world, runs, health } = startHanging({});
    await world.clock.advance(8 * minute);
    expect(health()).toMatchObject({ state: "running", skippedRuns: 0 });
    for (const skippedRuns of [3, 6]) {
      await world.clock.advance(30 * minute);
      expect(health()).toMatchObject({ state: "overdue", skippedRuns, running: 1 });
    }
    expect(runs()).toBe(1);
  });

  test("is stopped at its timeout under any leader, and runs again at its next time", async () => {
    const { world, runs, health } = startHanging({ "shoal.job.timeout": "5m" });
    await world.clock.advance(11 * minute);
    expect(health()).toMatchObject({ state: "running", running: 1 });
    world.loop.stop();
    world.loop.start();
    await world.clock.advance(2 * minute);
    expect([runs(), health()]).toMatchObject([1, { state: "failed", running: 0 }]);
    await world.clock.advance(4 * minute);
    expect([runs(), health()]).toMatchObject([2, { state: "running", running: 1 }]);
  });
});

test("a run that has completed in time does not time out later", async () => {
  const { world } = start();
  world.updateService("job", specOf(0, { "shoal.job.timeout": "1m" }));
  await world.clock.advance(10 * minute);
  expect(world.service("job").job).toMatchObject({ iteration: 0, startedAt: expect.any(Number) });
  expect(world.service("job").job?.timedOutAt).toBeUndefined();
});
