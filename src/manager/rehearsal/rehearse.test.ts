// Checks the limits of a rehearsal and its assumptions. sim/predictions compares it with real managers.
import { expect, test } from "vitest";
import { StackFixture } from "../../features/stacks/backend/testing/stack-fixture.ts";
import type { PlanJson } from "../../features/stacks/model/stack-plan.ts";
import { runToCompletion } from "../../lib/steps.ts";
import { insertRow } from "../../store/actions.ts";
import { requestRebalance } from "../placement/rebalance.ts";
import { createTestRandom } from "../testing/random.ts";
import { testDescription, testService, testServiceSpec } from "../testing/rows.ts";
import { rehearsedTasksMax } from "./limits.ts";
import { predictMoves } from "./rebalance-preview.ts";
import { rehearse } from "./rehearse.ts";

const isLong = process.env["SHOAL_LONG_TESTS"] === "1";
const web = (user: string, deploy: string) =>
  `services: {web: {image: a, user: ${user}, deploy: {${deploy}}}}`;
const warnings = (plan: PlanJson) =>
  plan.Services.flatMap(({ Warnings }) => Warnings.map(({ Message }) => Message));
const actions = (plan: PlanJson) =>
  plan.Services.flatMap(({ Tasks }) => Tasks.map(({ Action }) => Action));

function rehearseServices(...replicaCounts: readonly number[]) {
  const { store, clock } = new StackFixture().cluster;
  const write = () =>
    replicaCounts.map((replicas, number) => {
      const spec = testServiceSpec({ name: `s${number}`, mode: { kind: "replicated", replicas } });
      return insertRow("services", testService(`s${number}`, spec));
    });
  return rehearse(store.view(), [write], { now: clock.now(), random: createTestRandom() });
}

test("a service with too many replicas is refused before its tasks are created", () => {
  const steps = rehearseServices(rehearsedTasksMax + 1);
  expect(() => {
    for (let step = 0; step < 100; step++) steps.next();
  }).toThrow("more than 50000 new tasks");
});

test.runIf(isLong)("services with too many tasks in total are refused", () => {
  expect(() => runToCompletion(rehearseServices(rehearsedTasksMax, rehearsedTasksMax))).toThrow(
    "more than 50000 new tasks",
  );
});

test.each([
  ["a long delay", "replicas: 2, update_config: {delay: 24h}", 2, []],
  [
    "a late promotion",
    "replicas: 2, labels: [shoal.canary=1, shoal.canary.promote=24h]",
    2,
    ["canary tasks first"],
  ],
  ["many batches", "replicas: 101", 101, ["predicted in fewer batches"]],
])("an update with %s is predicted to its end", async (_name, deploy, count, texts) => {
  const swarm = new StackFixture();
  await swarm.deploy(web("a", deploy));
  const plan = await swarm.plan(web("b", deploy));
  expect(actions(plan)).toEqual(Array(count).fill("replace"));
  expect(warnings(plan)).toEqual(texts.map((text) => expect.stringContaining(text)));
  expect(plan.Services[0]?.Changes.map(({ Field }) => Field)).toEqual([
    "TaskTemplate.ContainerSpec.User",
  ]);
});

test("a rehearsal ends although canaries wait for a blocked node", async () => {
  const swarm = new StackFixture();
  const deploy = "labels: [shoal.canary=1], placement: {constraints: [node.hostname==n1]}";
  await swarm.deploy(web("a", deploy));
  const conditions = [{ kind: "disk-full", effect: "block", message: "full" }] as const;
  const { description } = swarm.cluster.node("n1");
  swarm.cluster.setNode("n1", { description: testDescription({ ...description, conditions }) });
  const plan = await swarm.plan(web("b", deploy));
  expect([plan.Fits, warnings(plan)]).toEqual([false, [expect.stringContaining("would wait")]]);
});

test.each([
  ["a job", "mode: replicated-job"],
  ["a service that is not restarted", "restart_policy: {condition: on-failure}"],
])("an update continues after %s that it depends on has completed", async (_name, deploy) => {
  const swarm = new StackFixture();
  await swarm.deploy(web("a", "replicas: 3"));
  const plan = await swarm.plan(`services:
    migrate: {image: a, deploy: {${deploy}}}
    web: {image: a, user: b, deploy: {replicas: 3, labels: [shoal.depends_on=migrate:completed]}}`);
  expect([actions(plan), warnings(plan)]).toEqual([
    ["create", "replace", "replace", "replace"],
    [],
  ]);
});

test("the check job of canaries passes", async () => {
  const swarm = new StackFixture();
  const file = (user: string) => `services:
    check: {image: a, deploy: {mode: replicated-job}}
    web: {image: a, user: ${user}, deploy: {replicas: 2, labels: [shoal.canary=1, shoal.canary.check=st_check]}}`;
  await swarm.deploy(file("a"));
  expect(actions(await swarm.plan(file("b")))).toEqual(["replace", "replace"]);
});

test("an uneven service is rebalanced only while the leader would do so", async () => {
  const swarm = new StackFixture();
  const { cluster } = swarm;
  const setAvailability = (availability: "active" | "pause") =>
    cluster.setNode("n3", { spec: { ...cluster.node("n3").spec, availability } });
  setAvailability("pause");
  await swarm.deploy(web("a", "replicas: 3, labels: [shoal.rebalance=auto]"));
  // The fixture does not rebalance, so the tasks stay uneven.
  setAvailability("active");
  const countMoves = (hasNewLeader: boolean) => {
    const options = { now: cluster.clock.now(), random: createTestRandom(77), hasNewLeader };
    return runToCompletion(rehearse(cluster.store.view(), [], options)).created.size;
  };
  expect([countMoves(false), countMoves(true)]).toEqual([0, 1]);
  cluster.proposer.commit(requestRebalance(cluster.store.view(), [swarm.service("st_web").id]));
  expect(countMoves(false)).toBe(1);
});

test("the moves of a rebalance include those of services that rebalance automatically", async () => {
  const swarm = new StackFixture();
  const { cluster } = swarm;
  const setAvailability = (availability: "active" | "pause") =>
    cluster.setNode("n3", { spec: { ...cluster.node("n3").spec, availability } });
  setAvailability("pause");
  await swarm.deploy(`services:
    web: {image: a, deploy: {replicas: 3}}
    auto: {image: a, deploy: {replicas: 3, labels: [shoal.rebalance=auto]}}`);
  setAvailability("active");
  const ids = ["st_web", "st_auto"].map((name) => swarm.service(name).id);
  const [view, now] = [cluster.store.view(), cluster.clock.now()];
  const named = new Set(ids.slice(0, 1));
  const moves = runToCompletion(predictMoves(view, named, 10, createTestRandom(77), now));
  expect(moves.map(({ task }) => task.serviceId).sort()).toEqual(ids.sort());
});

test("a plan warns of the moves that a new rebalance label causes in other services", async () => {
  const swarm = new StackFixture();
  const { cluster } = swarm;
  const setAvailability = (availability: "active" | "pause") =>
    cluster.setNode("n3", { spec: { ...cluster.node("n3").spec, availability } });
  const file = (mode: string) => `services:
    web: {image: a, deploy: {replicas: 0, labels: [${mode && `shoal.rebalance=${mode}`}]}}
    auto: {image: a, deploy: {replicas: 3, labels: [shoal.rebalance=auto]}}
    other: {image: a, deploy: {replicas: 0, labels: [shoal.rebalance=auto]}}`;
  setAvailability("pause");
  await swarm.deploy(file(""));
  setAvailability("active");
  expect((await swarm.plan(file("auto"))).Warnings).toEqual([
    "rebalancing would move 1 task of service st_auto",
  ]);
  expect((await swarm.plan(file("off"))).Warnings).toEqual([]);
  const withoutLabel = file("").replace("0, labels: [shoal.rebalance=auto]", "0");
  expect((await swarm.plan(withoutLabel)).Warnings).toEqual([]);
});

test.each(["shoal.canary.promote=1s", "shoal.canary.promote=1s, shoal.canary.requests=1000"])(
  "the canaries of a route with %s get the requests that they need",
  async (labels) => {
    const swarm = new StackFixture();
    const deploy = `replicas: 2, labels: ["shoal.http=a.test:80", shoal.canary=1, ${labels}]`;
    expect(actions(await swarm.plan(web("a", deploy)))).toEqual(["create", "create"]);
    await swarm.deploy(web("a", deploy));
    const plan = await swarm.plan(web("b", deploy));
    expect([plan.Fits, actions(plan), warnings(plan)]).toEqual([
      true,
      ["replace", "replace"],
      [expect.stringContaining("canary tasks first")],
    ]);
  },
);

test("two services swap their routes in one deployment, which replaces no task", async () => {
  const swarm = new StackFixture();
  const file = (first: string, second: string) => `services:
    web: {image: a, deploy: {labels: ["shoal.http=${first}:80"]}}
    api: {image: a, deploy: {labels: ["shoal.http=${second}:80"]}}`;
  await swarm.deploy(file("a.test", "b.test"));
  const tasks = swarm.liveTasks().map(({ id }) => id);
  expect(actions(await swarm.plan(file("b.test", "a.test")))).toEqual([]);
  await swarm.deploy(file("b.test", "a.test"));
  expect(swarm.service("st_web").spec.labels["shoal.http"]).toBe("b.test:80");
  expect(swarm.liveTasks().map(({ id }) => id)).toEqual(tasks);
  await expect(swarm.plan(file("a.test", "a.test"))).rejects.toThrow("already has the route");
});
