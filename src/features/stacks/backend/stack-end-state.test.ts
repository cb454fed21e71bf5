/** Checks that plans, deployments and rollbacks are judged by their end state. */
import { expect, test } from "vitest";
import { healthyPlan } from "../../../manager/testing/cluster-fixture.ts";
import { defineStack, noOptions, StackFixture } from "./testing/stack-fixture.ts";

const sharedVolume =
  "{labels: [shoal.volume.writers=one], driver_opts: {type: nfs, o: addr=192.0.2.1, device: ':/d'}}";
const file = (services: Readonly<Record<string, string>>) =>
  `services:\n${Object.entries(services)
    .map(([name, keys]) => `  ${name}: {image: a, ${keys}}`)
    .join("\n")}\nnetworks: {back: {}}\nvolumes: {data: ${sharedVolume}}`;
const port = (published: number, keys = "") => `ports: ['${published}:80'], ${keys}`;
const hostPort = (published: number) =>
  `ports: [{target: 80, published: ${published}, mode: host}], deploy: {mode: global, update_config: {order: start-first}}`;
const limits = (cpus: number, memory: number, replicas = 1) =>
  `deploy: {replicas: ${replicas}, resources: {limits: {cpus: '${cpus}', memory: ${memory}M}}}`;
const alias = (name: string) => `networks: {default: {aliases: [${name}]}}`;
const onFirstNode = "deploy: {placement: {constraints: [node.hostname==n1]}}";
const writer = `volumes: ['data:/data'], ${onFirstNode}`;
const back = "networks: [back]";

type Services = Readonly<Record<string, string>>;

async function start(services: Services): Promise<StackFixture> {
  const swarm = new StackFixture();
  await swarm.deploy(file(services));
  if (JSON.stringify(services).includes("limits")) {
    await swarm.backend.quotas.set("st", { nanoCpus: 3e9, memoryBytes: 300 * 2 ** 20, tasks: 3 });
  }
  return swarm;
}

async function expectState(swarm: StackFixture, services: Services): Promise<void> {
  expect(await swarm.plan(file(services), true)).toMatchObject({ HasChanges: false });
  for (const { spec, endpoint, updateStatus } of await swarm.backend.services.list()) {
    expect(endpoint?.ports.map(({ published }) => published)).toEqual(
      spec.ports.map(({ published }) => published || expect.any(Number)),
    );
    expect(updateStatus?.state ?? "completed").toMatch(/completed$/);
  }
  expect(new Set(swarm.liveTasks().map(({ status }) => status.state))).toEqual(
    new Set(["running"]),
  );
}

test.for<[string, Services, Services]>([
  ["swap ports", { a: port(81), b: port(82) }, { a: port(82), b: port(81) }],
  [
    "rotate ports and join a network",
    { a: port(81), b: port(82), c: port(83) },
    { a: port(82, back), b: port(83, back), c: port(81, back) },
  ],
  [
    "pass ports along to a new service",
    { b: port(81), c: port(82), d: port(83) },
    { a: port(81), b: port(82), c: port(83), d: port(84) },
  ],
  ["swap host ports", { a: hostPort(81), b: hostPort(82) }, { a: hostPort(82), b: hostPort(81) }],
  ["swap modes", { a: port(81), b: hostPort(82) }, { a: port(82), b: hostPort(81) }],
  ["keep a port under a new name", { b: port(81) }, { a: port(81) }],
  ["ask for the first automatic port", { c: "" }, { a: "ports: [80]", b: port(30000) }],
  [
    "move tasks within a quota",
    { a: limits(1, 100, 1), b: limits(1, 100, 2) },
    { a: limits(1, 100, 2), b: limits(1, 100, 1) },
  ],
  [
    "trade CPUs for memory",
    { a: limits(1, 200), b: limits(2, 100) },
    { a: limits(2, 100), b: limits(1, 200) },
  ],
  ["swap aliases", { a: alias("x"), b: alias("y") }, { a: alias("y"), b: alias("x") }],
  ["hand a volume over", { a: onFirstNode, b: writer }, { a: writer, b: onFirstNode }],
  [
    "reverse their dependencies",
    { a: "", b: "depends_on: [a]", c: "depends_on: [b]" },
    { a: "depends_on: [b]", b: "depends_on: [c]", c: "" },
  ],
])("services can %s", async ([, before, after]) => {
  const swarm = await start(before);
  const plan = await swarm.plan(file(after), true);
  expect(plan).toMatchObject({ HasChanges: true, Fits: true });
  expect(JSON.stringify(plan)).not.toContain("the others wait");
  const options = { ...noOptions, ifUnchanged: plan.Token };
  const { Steps } = await swarm.backend.stacks.deploy(defineStack(file(after), true), options);
  await swarm.settle();
  await expectState(swarm, after);
  const services = Steps.filter(({ Kind }) => Kind === "service");
  expect(services.map(({ Name, Action }) => `${Name} ${Action}`).sort()).toEqual(
    plan.Services.map(({ Name, Action }) => `${Name} ${Action}`),
  );
  for (const { Name, ID, Action } of services) {
    if (Action !== "remove") expect(ID).toBe(swarm.service(Name).id);
  }
  await swarm.backend.stacks.rollBack("st", null, noOptions);
  await swarm.settle();
  await expectState(swarm, before);
});

test.for<[Services, Services, string]>([
  [
    { a: port(81), b: port(82), c: "" },
    { a: port(82), b: port(81), c: port(81) },
    "port '81' is already in use",
  ],
  [
    { a: limits(1, 200), b: limits(2, 100) },
    { a: limits(2, 100), b: limits(1, 201) },
    "it would use 301 MiB",
  ],
  [
    { a: port(81), b: port(82) },
    {
      a: port(82, "deploy: {labels: [shoal.depends_on=b]}"),
      b: port(81, "deploy: {labels: [shoal.depends_on=a]}"),
    },
    "cannot wait for each other",
  ],
])("an invalid end state changes nothing: %#", async ([before, after, message]) => {
  const swarm = await start(before);
  const digest = swarm.cluster.store.digest();
  await expect(swarm.plan(file(after))).rejects.toThrow(message);
  await expect(swarm.deploy(file(after))).rejects.toThrow(message);
  expect(swarm.cluster.store.digest()).toBe(digest);
});

const rollsBack = "deploy: {update_config: {failure_action: rollback}}";
const hasCanary = "deploy: {labels: [shoal.canary=1]}";

test.for<[string, string, readonly string[]]>([
  ["both roll back", rollsBack, ["a", "b"]],
  ["one rolls back", rollsBack, ["a"]],
  ["the canaries of both fail", hasCanary, ["a", "b"]],
  ["the canary of one fails", hasCanary, ["a"]],
])("services that swap ports keep running if %s", async ([, deploy, broken]) => {
  const first = { a: port(81, deploy), b: port(82, deploy) };
  const swarm = await start(first);
  swarm.cluster.plan = {
    ...healthyPlan,
    end: ({ spec }) => (spec.container.user === "bad" ? { state: "failed", afterMs: 100 } : null),
  };
  const keys = (name: string) => `user: ${broken.includes(name) ? "bad" : "good"}, ${deploy}`;
  await swarm.deploy(file({ a: port(82, keys("a")), b: port(81, keys("b")) }));

  const { spec, endpoint, updateStatus } = swarm.service("st_a");
  expect([spec.ports, endpoint?.ports]).toMatchObject([[{ published: 82 }], [{ published: 82 }]]);
  expect(spec.task.container.user).not.toBe("bad");
  expect(updateStatus).toMatchObject({
    state: "rollback_completed",
    message: expect.stringContaining("keeps its new ports"),
  });
  expect(swarm.liveTasks().every(({ status }) => status.state === "running")).toBe(true);

  await swarm.backend.stacks.rollBack("st", null, noOptions);
  await swarm.settle();
  await expectState(swarm, first);
});

test.for<[string, Services, Services]>([
  [
    "takes its port",
    { a: port(81), b: "" },
    { a: "depends_on: [b]", b: port(81), c: "depends_on: [a]" },
  ],
  [
    "takes the port of a later service",
    { b: "", z: port(81) },
    { a: "depends_on: [b]", b: port(81), c: "depends_on: [a]", z: "" },
  ],
  [
    "gets an automatic port",
    { z: "" },
    { a: port(30000, "depends_on: [b]"), b: "ports: [80]", c: "depends_on: [a]" },
  ],
])("no service is written before a dependency that %s", async ([, before, after]) => {
  const swarm = await start(before);
  await swarm.backend.stacks.deploy(defineStack(file(after), true), noOptions);
  const versions = ["b", "a", "c"].map((name) => swarm.service(`st_${name}`).specVersion);
  expect(versions).toEqual(versions.toSorted((a, b) => a - b));
  await swarm.settle();
  await expectState(swarm, after);
});
