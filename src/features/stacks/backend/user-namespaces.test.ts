import { expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { exportStack } from "./stack-export.ts";
import { defineStack, noOptions } from "./testing/stack-fixture.ts";
import { capable, oldKernel, UserNamespaceFixture, web } from "./testing/user-namespace-fixture.ts";

const label = "labels: {shoal.userns: 'on'}";
const on = `deploy: {${label}}`;
const byDefault = { "shoal.userns": "on" };

async function start(file = web()): Promise<UserNamespaceFixture> {
  const swarm = new UserNamespaceFixture();
  await swarm.deploy(file);
  return swarm;
}

test("the label is a rolling update, and a rollback switches back", async () => {
  const swarm = await start();
  await swarm.deploy(web(on));
  expect(swarm.owners()).toEqual(["stack:st"]);
  expect(swarm.explain()).toContain("it has a user namespace, because the service has the label");
  await swarm.rollBack();
  expect(swarm.owners()).toEqual(["unset"]);
});

test.each([
  [label, 'the container label "shoal.userns"'],
  ["deploy: {labels: {shoal.usersns: 'on'}}", 'the label "shoal.usersns"'],
  ["labels: {shoal.user-ns: 'true'}", 'the container label "shoal.user-ns"'],
])("the slip %s is refused, unless the service gets a namespace anyway", async (keys, slip) => {
  const swarm = await start();
  await expect(swarm.deploy(web(keys))).rejects.toThrow(`${slip} has no effect`);
  swarm.setSwarmLabels(byDefault);
  await swarm.deploy(web(keys));
  expect(swarm.owners()).toEqual(["stack:st"]);
});

test("a wrong value is answered with the values of the manual", async () => {
  await expect(start(web(on.replace("'on'", "'yes'")))).rejects.toThrow("expected on or off");
});

test("the advice to apply the default names a bind mount that the service could not write", async () => {
  const swarm = await start(web("volumes: ['/srv/data:/data']"));
  swarm.setSwarmLabels(byDefault);
  expect(swarm.uncovered()).toMatch(/--force st_web", but first .* "\/data" .*shoal.userns=off/);
});

test.each(["deploy", "force"] as const)("the default waits for a %s", async (action) => {
  const swarm = await start();
  swarm.setSwarmLabels(byDefault);
  await swarm.scale(2);
  await swarm.kill("st_web");
  expect(swarm.owners()).toEqual(["unset", "unset"]);
  for (const text of [swarm.uncovered(), swarm.explain()]) {
    expect(text).toContain("shoal service update --force st_web");
  }
  const file = web("deploy: {replicas: 2}");
  expect((await swarm.plan(file)).Services).toMatchObject([
    { Action: "update", Changes: [{ Field: "Labels.shoal.userns.source" }] },
  ]);
  await (action === "deploy" ? swarm.deploy(file) : swarm.force());
  expect(swarm.owners()).toEqual(["stack:st", "stack:st"]);
  expect(swarm.uncovered()).toBe("");
  expect((await swarm.plan(file)).Services).toMatchObject([{ Action: "none" }]);
});

test("an unchanged file is told that the default replaces its tasks, and its export omits it", async () => {
  const swarm = await start();
  swarm.setSwarmLabels(byDefault);
  expect((await swarm.deploy(web())).Warnings.join()).toContain("the update replaces the tasks");
  const { warnings } = runToCompletion(exportStack(swarm.cluster.store.view(), "st"));
  expect(warnings).toEqual([expect.stringContaining("add shoal.userns=on")]);
});

test("the end of the default causes a warning, and the label keeps the tasks", async () => {
  const swarm = new UserNamespaceFixture();
  swarm.setSwarmLabels(byDefault);
  await swarm.deploy(web());
  const ids = swarm.taskIds();
  swarm.setSwarmLabels({});
  expect(JSON.stringify(await swarm.plan(web()))).toContain("loses its user namespace");
  for (const text of [swarm.uncovered(), swarm.explain()]) {
    expect(text).toContain("st_web loses its user namespace with its next update");
  }
  await swarm.deploy(web(on));
  expect(swarm.uncovered()).toBe("");
  expect(swarm.taskIds()).toEqual(ids);
});

test.each([
  ["a canary", "deploy: {labels: {shoal.canary: '1'}}"],
  ["a release step", "pre_start: [{command: [slow]}]"],
])("%s gets the default beside the old task", async (_name, keys) => {
  const swarm = await start();
  swarm.setSwarmLabels(byDefault);
  await swarm.deploy(web(keys));
  expect(swarm.owners().toSorted()).toEqual(["stack:st", "unset"]);
});

test("a job gets the default", async () => {
  const swarm = new UserNamespaceFixture();
  swarm.setSwarmLabels(byDefault);
  await swarm.deploy(web("deploy: {mode: replicated-job}", "slow:1"));
  const [task] = swarm.cluster.running(swarm.service("st_web").id);
  expect(task?.serviceLabels).toMatchObject({ "shoal.userns.source": "default" });
});

test.each([byDefault, { "shoal.userns.required": "s*" }])(
  "a service that needs the host still restarts after %j",
  async (labels) => {
    const keys = "cap_add: [SYS_TIME]";
    const swarm = await start(web(keys));
    swarm.setSwarmLabels(labels);
    expect((await swarm.deploy(web(keys))).Warnings.join()).toContain("keeps its IDs");
    await swarm.force();
    await swarm.scale(2);
    await swarm.kill("st_web");
    expect(swarm.images("st_web")).toHaveLength(2);
    expect(swarm.owners()).toEqual(["unset", "unset"]);
    await expect(swarm.deploy(web(keys, "app:2"))).rejects.toThrow("SYS_TIME needs the host's IDs");
  },
);

test.each([
  [capable, "unset"],
  [null, "unset"],
  [{ ...capable, isRemapped: true }, "host"],
] as const)("userns_mode replaces a task only under userns-remap: %j", async (support, owner) => {
  const swarm = await start();
  swarm.setSupport(support);
  await swarm.deploy(web("userns_mode: host"));
  expect(swarm.owners()).toEqual([owner]);
  swarm.setSwarmLabels(byDefault);
  await swarm.deploy(web("userns_mode: host, cap_add: [SYS_TIME]", "app:2"));
  expect([swarm.owners(), swarm.images("st_web")]).toEqual([["host"], ["app:2"]]);
});

test("a stack that expires says where it has the host's IDs", async () => {
  const swarm = new UserNamespaceFixture();
  const deploy = (expires: number | "never") =>
    swarm.backend.stacks.deploy({ ...defineStack(web()), expires }, noOptions);
  swarm.setSupport(oldKernel);
  expect((await deploy(3_600_000)).Warnings.join()).toContain("a task there has the host's IDs");
  await swarm.settle();
  swarm.setSupport(capable);
  expect(swarm.owners()).toEqual(["unset"]);
  expect(swarm.explain()).toMatch(/it has the host's IDs.*Linux is too old/);
  await swarm.kill("st_web");
  expect(swarm.explain()).toContain("it has a user namespace, because its stack");
  const ids = swarm.taskIds();
  await deploy("never");
  await swarm.settle();
  expect(swarm.taskIds()).toEqual(ids);
});

const tmpfs = web("volumes: ['data:/d']").replace(
  "{}",
  "{driver_opts: {type: tmpfs, device: tmpfs}}",
);
test.each([
  ["Linux is too old", oldKernel, web(), 1],
  ["earlier release", null, web("deploy: {mode: global}"), 3],
  ["Linux 6.3", { ...capable, mapsTmpfs: false }, tmpfs, 1],
])("a task waits for a capable node: %s", async (reason, support, file, count) => {
  const swarm = new UserNamespaceFixture();
  swarm.setSupport(support);
  swarm.setSwarmLabels(byDefault);
  expect((await swarm.deploy(file)).Warnings.join()).toContain("so no task starts there");
  expect(swarm.images("st_web")).toEqual([]);
  expect(swarm.liveTasks()[0]?.status.error).toMatch(/user namespaces.* not supported/);
  expect(swarm.explain()).toContain(reason);
  swarm.setSupport(capable);
  await swarm.settle();
  expect(swarm.images("st_web")).toHaveLength(count);
});

test.each([
  ["no other node", "", "", ["n1", "n2", "n3"]],
  ["it has the service's volumes", "volumes: ['data:/d'],", "", []],
  ["cannot move", "", "mode: global,", []],
])("a switch that would strand a task is refused: %s", async (reason, keys, mode, others) => {
  const swarm = await start(web(`${keys} deploy: {${mode}}`));
  swarm.setSupport(oldKernel, [swarm.liveTasks()[0]?.nodeId ?? "", ...others]);
  await expect(swarm.deploy(web(`${keys} deploy: {${mode} ${label}}`))).rejects.toThrow(reason);
});

test("a node that returns with an earlier release keeps its task, and its data", async () => {
  const swarm = await start(web(`volumes: ['data:/d'], ${on}`));
  const [ids, nodeId] = [swarm.taskIds(), swarm.liveTasks()[0]?.nodeId ?? ""];
  swarm.setSupport(null, [nodeId]);
  await swarm.settle();
  expect(swarm.taskIds()).toEqual(ids);
  await swarm.kill("st_web");
  expect(swarm.liveTasks()[0]?.status.error).toContain("the label shoal.userns=off");
  await swarm.deploy(web("volumes: ['data:/d'], userns_mode: host"));
  expect(swarm.liveTasks()).toMatchObject([{ nodeId, status: { state: "running" } }]);
});

test("a task that has not started leaves a node that returns with an earlier release", async () => {
  const swarm = new UserNamespaceFixture();
  swarm.cluster.plan = { ...swarm.cluster.plan, startMs: () => 600_000 };
  await swarm.deploy(web(on));
  const nodeId = swarm.liveTasks()[0]?.nodeId ?? "";
  swarm.setSupport(null, [nodeId]);
  await swarm.settle();
  expect(swarm.liveTasks()).toMatchObject([{ nodeId: expect.not.stringMatching(nodeId) }]);
});
