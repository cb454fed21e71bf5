/** Verifies the update order of a project's service whose file states none. */
import { expect, test } from "vitest";
import { readServiceSpec, writeServiceSpec } from "../../../api/convert/service-spec.ts";
import { testDescription } from "../../../manager/testing/rows.ts";
import { defaultUpdate } from "../../../model/defaults.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { insertRow } from "../../../store/actions.ts";
import { ProjectFixture } from "./testing/project-fixture.ts";
import { noOptions, planOptions } from "./testing/stack-fixture.ts";

interface Web {
  readonly image?: string;
  readonly keys?: string;
  readonly deploy?: string;
  readonly labels?: string;
}

function file({ image = "app:1", keys = "", deploy = "", labels = "" }: Web = {}): string {
  const web = `image: "${image}", deploy: {labels: {shoal.http: "a.test:80", ${labels}}, ${deploy}}`;
  return `services: {web: {${web}, ${keys}}}\nvolumes: {data: {}}`;
}

const onOneNode = (memory: string) =>
  `placement: {constraints: [node.hostname==n1]}, resources: {reservations: {memory: ${memory}}}`;

function listOrders(swarm: ProjectFixture): string {
  const { update, rollback } = swarm.service("st_web").spec;
  return [update, rollback].map((config) => (config ?? defaultUpdate).order).join(" ");
}

/** Returns the least number of tasks that were serving during `work`. */
async function countServing(swarm: ProjectFixture, work: () => Promise<unknown>): Promise<number> {
  const count = () => swarm.running("st_web").filter(({ desired }) => desired === "running").length;
  let least = count();
  swarm.cluster.store.watch(() => {
    least = Math.min(least, count());
  });
  await work();
  return least;
}

const listImages = (swarm: ProjectFixture) =>
  swarm.running("st_web").map(({ spec }) => spec.container.image);

/** Sends the spec through the API's format, as `docker service update` does. */
const updateByClient = (swarm: ProjectFixture, change: (spec: ServiceSpec) => ServiceSpec) =>
  swarm.update("st_web", (spec) =>
    readServiceSpec(writeServiceSpec(change(spec), false), "service update"),
  );

test("an update and both kinds of rollback keep a task running, and the plan says so", async () => {
  const swarm = new ProjectFixture();
  await swarm.deployProject(file());
  const plan = await swarm.backend.stacks.plan(
    swarm.defineProject(file({ image: "app:2" })),
    planOptions,
  );
  expect(JSON.stringify(plan.Services[0]?.Warnings)).toContain("starts before the old one stops");
  const least = await countServing(swarm, async () => {
    await swarm.deployProject(file({ image: "app:2" }));
    await swarm.backend.stacks.rollBack("st", null, noOptions);
    await swarm.settle();
    expect(listImages(swarm)).toEqual(["app:1"]);
    const options = { rollback: true, registryAuthFrom: "spec" } as const;
    await swarm.backend.services.update(
      "st_web",
      swarm.service("st_web").meta.version,
      null,
      options,
    );
    await swarm.settle();
  });
  expect([least, listImages(swarm)]).toEqual([1, ["app:2"]]);
});

test.each<[string, Web]>([
  ["start-first start-first", { keys: "volumes: ['data:/data:ro', /cache], tmpfs: [/run]" }],
  ["start-first start-first", { keys: "ports: ['8080:80']" }],
  ["start-first start-first", { deploy: "update_config: {order: start-first}" }],
  ["start-first start-first", { deploy: "rollback_config: {delay: 1s}" }],
  ["start-first stop-first", { deploy: "rollback_config: {order: stop-first}" }],
  ["stop-first stop-first", { deploy: "update_config: {order: stop-first}" }],
  ["stop-first stop-first", { keys: "volumes: ['data:/data']" }],
  ["stop-first stop-first", { keys: "volumes: ['/srv/uploads:/uploads']" }],
  ["stop-first stop-first", { image: "db:1" }],
  ["stop-first stop-first", { keys: "ports: [{published: 8080, target: 80, mode: host}]" }],
  ["stop-first stop-first", { labels: "shoal.exclusive: wait" }],
  ["stop-first stop-first", { labels: "shoal.devices: /dev/ttyUSB0" }],
])("the orders are %s with %j", async (orders, web) => {
  const swarm = new ProjectFixture();
  await swarm.deployProject(file(web));
  expect(listOrders(swarm)).toBe(orders);
});

test("the other settings of an update stay", async () => {
  const swarm = new ProjectFixture();
  await swarm.deployProject(file({ deploy: "update_config: {parallelism: 2, delay: 3s}" }));
  const { update, rollback } = swarm.service("st_web").spec;
  const expected = { ...defaultUpdate, parallelism: 2, delayNs: 3e9, order: "start-first" };
  expect([update, rollback]).toMatchObject([expected, expected]);
});

test("a stack file, and a service without a route, keep Docker's default", async () => {
  const [stack, project] = [new ProjectFixture(), new ProjectFixture()];
  await stack.deploy(file());
  await project.deployProject("services: {web: {image: app}}");
  for (const swarm of [stack, project]) expect(swarm.service("st_web").spec.update).toBeNull();
});

test("after an upgrade, the order comes with the next change of the tasks", async () => {
  const swarm = new ProjectFixture();
  const { description } = swarm.cluster.store.view().table("nodes").get("n1") ?? expect.fail();
  const older = testDescription({ ...description, featureLevel: featureLevels.safeEdits - 1 });
  swarm.cluster.setNode("n1", {
    manager: { raftId: "1", address: "" },
    description: older,
  });
  await swarm.deployProject(file());
  expect(listOrders(swarm)).toBe("stop-first stop-first");
  swarm.cluster.setNode("n1", { description });
  const before = swarm.running("st_web");
  const plan = () => swarm.backend.stacks.plan(swarm.defineProject(file()), planOptions);
  expect((await plan()).HasChanges).toBe(false);
  await swarm.deployProject(file());
  expect(swarm.running("st_web")).toEqual(before);
  expect(await countServing(swarm, () => swarm.deployProject(file({ image: "app:2" })))).toBe(1);
  await swarm.deployProject(file());
  expect((await plan()).HasChanges).toBe(false);
});

test.each([
  ["room for two tasks", onOneNode("2G"), 1],
  ["room for one task", onOneNode("5G"), 0],
  [
    "one replica for each node",
    "placement: {constraints: [node.hostname==n1], max_replicas_per_node: 1}",
    0,
  ],
  ["three replicas, and room for four", `replicas: 3, ${onOneNode("1700M")}`, 3],
])("an update ends with %s", async (_, deploy, least) => {
  const swarm = new ProjectFixture();
  await swarm.deployProject(file({ deploy }));
  const next = file({ image: "app:2", deploy });
  expect((await swarm.backend.stacks.plan(swarm.defineProject(next), planOptions)).Fits).toBe(true);
  expect(await countServing(swarm, () => swarm.deployProject(next))).toBe(least);
  expect(new Set(listImages(swarm))).toEqual(new Set(["app:2"]));
  await swarm.backend.stacks.rollBack("st", null, noOptions);
  await swarm.settle();
  expect(new Set(listImages(swarm))).toEqual(new Set(["app:1"]));
});

test.each([
  ["the order is stated", `${onOneNode("5G")}, update_config: {order: start-first}`],
  ["the new task would not fit in its place", onOneNode("50G")],
])("the old task keeps running without room if %s", async (_, deploy) => {
  const swarm = new ProjectFixture();
  await swarm.deployProject(file({ deploy: onOneNode("5G") }));
  const work = () => swarm.deployProject(file({ image: "app:2", deploy }), { isAtomic: false });
  expect([await countServing(swarm, work), listImages(swarm)]).toEqual([1, ["app:1"]]);
});

test("a full quota has room for the overlap", async () => {
  const swarm = new ProjectFixture();
  const limits = { nanoCpus: null, memoryBytes: null, tasks: 1 };
  swarm.cluster.proposer.commit([insertRow("quotas", { id: "q", stack: "st", limits })]);
  await swarm.deployProject(file());
  const least = await countServing(swarm, () => swarm.deployProject(file({ image: "app:2" })));
  expect([least, listImages(swarm)]).toEqual([1, ["app:2"]]);
});

test("the order stays a default when a client updates the service", async () => {
  const swarm = new ProjectFixture();
  await swarm.deployProject(file({ deploy: onOneNode("5G") }));
  await updateByClient(swarm, (spec) => ({ ...spec, task: { ...spec.task, forceUpdate: 1 } }));
  expect(swarm.service("st_web").updateStatus?.state).toBe("completed");
  await updateByClient(swarm, (spec) => ({
    ...spec,
    labels: { ...spec.labels, "shoal.exclusive": "wait" },
  }));
  expect(listOrders(swarm)).toBe("stop-first stop-first");
});

test("a drain does not wait for room on another node", async () => {
  const swarm = new ProjectFixture();
  await swarm.deployProject(file({ deploy: onOneNode("1G") }));
  const { spec } = swarm.cluster.store.view().table("nodes").get("n1") ?? expect.fail();
  swarm.cluster.setNode("n1", { spec: { ...spec, availability: "drain" } });
  await swarm.settle();
  expect(listImages(swarm)).toEqual([]);
});
