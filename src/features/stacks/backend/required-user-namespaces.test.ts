import { expect, test } from "vitest";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { checkActions, checkTaskAccess } from "../../access/control/check.ts";
import type { UserSpec } from "../../access/model/user.ts";
import { createRun } from "../../console/control/runs.ts";
import { defineStack, noOptions } from "./testing/stack-fixture.ts";
import { capable, UserNamespaceFixture, web } from "./testing/user-namespace-fixture.ts";

const ci: UserSpec = {
  name: "ci",
  role: "deployer",
  stacks: ["s*"],
  shares: [],
  ports: [],
  grants: ["managers"],
};
const required = { "shoal.userns.required": "user:ci" };
const run = {
  args: ["slow"],
  entrypoint: null,
  env: [],
  user: "",
  workingDir: "",
  terminal: false,
  size: null,
  stdin: false,
  isDetached: true,
};

/** Deploys the stack with the host's IDs, and then requires a user namespace. */
async function start(file = web()) {
  const swarm = new UserNamespaceFixture();
  const backend = swarm.addUser(ci);
  await swarm.deploy(file);
  swarm.setSwarmLabels(required);
  return { swarm, backend };
}

test.each([
  ["st", "stack:st"],
  ["other,s*", "stack:st"],
  ["user:ci", "stack:st"],
  ["s,sta*", "unset"],
])("the requirement %s gives the owner %s, whatever the file claims", async (entries, owner) => {
  const { swarm } = await start();
  swarm.setSwarmLabels({ "shoal.userns.required": entries });
  await swarm.deploy(
    web("labels: {shoal.userns: 'off'}, deploy: {labels: {shoal.userns.source: expiry}}"),
  );
  expect(swarm.owners()).toEqual([owner]);
  expect(swarm.uncovered()).toBe("");
});

test.each([
  ["user:nobody", "no such user"],
  ["user:boss", "an admin is not limited"],
  ["a*b", "STACK, PREFIX* or user:NAME"],
])("the requirement %s is refused", (entries, message) => {
  const swarm = new UserNamespaceFixture();
  swarm.addUser({ ...ci, name: "boss", role: "admin" });
  expect(() => swarm.setSwarmLabels({ "shoal.userns.required": entries })).toThrow(message);
});

test("a manager of an earlier release prevents the settings", () => {
  const swarm = new UserNamespaceFixture();
  swarm.setSupport(null);
  swarm.cluster.setNode("n1", { manager: { raftId: "1", address: "" } });
  for (const labels of [{ "shoal.userns": "on" }, { "shoal.userns.required": "*" }]) {
    expect(() => swarm.setSwarmLabels(labels)).toThrow("earlier release");
  }
});

test.each([
  [{}, false, [], "accepted"],
  [{}, true, [], "requires the grant unconfined"],
  [{ "shoal.userns": "on" }, false, [], "requires the grant unconfined"],
  [{ "shoal.userns": "on" }, true, ["unconfined"], "accepted"],
  [required, false, ["unconfined"], "an admin requires a user namespace"],
])(
  "opting out under %j, remap %s and the grants %j: %s",
  async (labels, hasRemap, grants, text) => {
    const swarm = new UserNamespaceFixture();
    const { stacks } = swarm.addUser({ ...ci, grants });
    swarm.setSwarmLabels(labels);
    if (hasRemap) swarm.setSupport({ ...capable, isRemapped: true }, ["n2"]);
    const deployment = stacks.deploy(defineStack(web("userns_mode: host")), noOptions);
    expect(await deployment.then(() => "accepted", String)).toContain(text);
  },
);

test.each(["service", "stack"])("the rollback of a %s keeps the namespace", async (kind) => {
  const { swarm, backend } = await start();
  await swarm.deploy(web("", "app:2"));
  if (kind === "service") await swarm.rollBack(backend);
  else await backend.stacks.rollBack("st", 1, noOptions);
  await swarm.settle();
  expect([swarm.owners(), swarm.images("st_web")]).toEqual([["stack:st"], ["app:1"]]);
});

test.each(["userns_mode: host", "user: '70000'"])(
  "not even an admin returns to %s",
  async (keys) => {
    const { swarm } = await start(web(keys));
    await swarm.deploy(web());
    await expect(swarm.rollBack()).rejects.toThrow("cannot roll back");
    await expect(swarm.deploy(web(keys))).rejects.toThrow("an admin");
  },
);

test.each(["manual", "automatic", "atomic"])(
  "a failed switch has its %s way back",
  async (kind) => {
    const { swarm } = await start(web("user: '70000'"));
    const action = kind === "automatic" ? "rollback" : "pause";
    const file = web(`deploy: {update_config: {failure_action: ${action}}}`, "crash:1");
    await (kind === "atomic" ? swarm.deployAtomically(file) : swarm.deploy(file));
    if (kind === "manual") await swarm.rollBack();
    expect([swarm.owners(), swarm.images("st_web")]).toEqual([["unset"], ["app:1"]]);
    expect(swarm.uncovered()).toContain("st_web");
  },
);

test("a one-off task is covered before its service, and exec only afterward", async () => {
  const { swarm, backend } = await start();
  const enter = () => {
    for (const task of swarm.liveTasks()) checkTaskAccess(ci, swarm.cluster.store.view(), task);
  };
  await backend.console.createRun("st_web", run);
  expect(swarm.owners().toSorted()).toEqual(["stack:st", "unset"]);
  expect(enter).toThrow("shoal service update --force st_web");
  await swarm.force();
  expect(enter).not.toThrow();
});

test("a deployer starts no one-off task in a service that needs the host", async () => {
  const { swarm } = await start(web("user: '70000'"));
  const [view, now] = [swarm.cluster.store.view(), swarm.cluster.clock.now()];
  const { group } = createRun(view, swarm.service("st_web"), run, now, createTestRandom(77));
  expect(() => checkActions(ci, view, group)).toThrow(/an admin requires.*use an ID below 65536/);
});

test("new content of a config applies the requirement", async () => {
  const configs = "configs: {script: {file: one, labels: {shoal.renew: auto}}}";
  const { swarm, backend } = await start(`${web("configs: [script]")}\n${configs}`);
  const { id, meta, spec } = await backend.configs.get("st_script");
  await backend.configs.update(id, meta.version, { ...spec, data: btoa("two") });
  await swarm.settle();
  expect(swarm.owners()).toEqual(["stack:st"]);
});

test.each([
  ["ci", "for the user, write user:ci"],
  ["st_web", "name the service's stack"],
])("the requirement %s is reported as a mistake", async (entry, advice) => {
  const { swarm } = await start();
  swarm.setSwarmLabels({ "shoal.userns.required": `${entry},future` });
  expect(swarm.uncovered()).toContain(advice);
  expect(swarm.uncovered()).not.toContain("future");
});

test("a deployer can enter a preview that had a user namespace before the requirement", async () => {
  const swarm = new UserNamespaceFixture();
  await swarm.backend.stacks.deploy({ ...defineStack(web()), expires: 3_600_000 }, noOptions);
  await swarm.settle();
  swarm.setSwarmLabels({ "shoal.userns.required": "st" });
  const view = swarm.cluster.store.view();
  expect(swarm.liveTasks().map((task) => checkTaskAccess(ci, view, task))).toEqual([undefined]);
  expect(swarm.uncovered()).toContain("its tasks need no restart");
});

test("explain advises no update that would leave a service as it is", async () => {
  const { swarm } = await start(web("user: '70000'"));
  expect(swarm.explain()).toContain("use an ID below 65536");
  expect(swarm.explain()).not.toContain("--force");
});
