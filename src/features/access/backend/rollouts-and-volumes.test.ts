/** Checks that canaries, managed volumes and task sockets respect a user's rights and quota. */

import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { lookUp } from "../../../manager/common/lookup.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import { aMount } from "../../../model/testing/rows.ts";
import { updateRow } from "../../../store/actions.ts";
import { testCopy } from "../../volumes/control/testing/volume-fixture.ts";
import { failTransfer, newTransfer } from "../../volumes/control/transfers.ts";
import { stackLabel } from "../model/user.ts";
import {
  type AccessFixture,
  aServiceBody,
  marker,
  openAccessFixture,
} from "./testing/access-fixture.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
beforeEach(() => {
  fixture.reset();
  const node = find("nodes", "w1");
  const description = node.description && {
    ...node.description,
    featureLevel: featureLevels.delivery,
  };
  fixture.proposer.commit([updateRow("nodes", node, { description })]);
});
afterAll(() => fixture.close());

const find = <T extends "nodes" | "services" | "tasks" | "volumes">(table: T, reference: string) =>
  lookUp(fixture.store.view(), table, reference);
const changeService = (changes: Partial<Service>) =>
  fixture.proposer.commit([updateRow("services", find("services", "shop_a"), changes)]);

function update(replicas: number, cpus: number, labels: object, user = "deployer") {
  const body = aServiceBody("shop", "a");
  const { version } = find("services", "shop_a").meta;
  return fixture.call(user, "POST", `/services/shop_a/update?version=${version}`, {
    ...body,
    Labels: { [stackLabel]: "shop", ...labels },
    Mode: { Replicated: { Replicas: replicas } },
    TaskTemplate: { ...body.TaskTemplate, Resources: { Limits: { NanoCPUs: cpus * 1e9 } } },
  });
}

function holdCanaries(stableSpec: ServiceSpec): void {
  const now = fixture.clock.now();
  const state = { phaseStartedAt: now, stableSpecVersion: 1, check: null, abortReason: null };
  const status = { startedAt: now, startedVersion: 1, completedAt: null, message: "" };
  changeService({
    canary: { ...state, phase: "holding", stableSpec },
    updateStatus: { ...status, state: "updating" },
  });
}

test.each([
  [4, {}, 200],
  [3, { "shoal.canary": "1" }, 200],
  [4, { "shoal.canary": "1" }, 403],
  [3, { "shoal.canary": "100%" }, 403],
])("under a quota of 4 tasks, %i replicas with %j get status %i", async (count, labels, status) => {
  await fixture.call("root", "POST", "/shoal/v1/quotas/shop", { Tasks: 4 });
  expect((await update(count, 1, labels)).status).toBe(status);
});

test("the replicas of a held update count with the limits of the old spec", async () => {
  const canary = { "shoal.canary": "1" };
  await update(1, 4, canary);
  const stableSpec = find("services", "shop_a").spec;
  await fixture.call("root", "POST", "/shoal/v1/quotas/shop", { NanoCPUs: 9e9 });
  expect((await update(20, 0.25, canary)).text).toContain("it would use 80.25 CPUs");
  expect((await update(1, 0.25, canary)).status).toBe(200);
  holdCanaries(stableSpec);
  expect((await update(20, 0.25, canary)).text).toContain("it would use 80.25 CPUs");
  expect((await update(2, 0.25, canary)).status).toBe(200);
});

const withContainer = (spec: ServiceSpec, fields: object): ServiceSpec => ({
  ...spec,
  task: { ...spec.task, container: { ...spec.task.container, ...fields } },
});
const withBind = (spec: ServiceSpec) => withContainer(spec, { mounts: [aMount()] });
const withLabels = (labels: object) => (spec: ServiceSpec) => ({
  ...spec,
  labels: { ...spec.labels, ...labels },
});

test.each<[string, (spec: ServiceSpec) => ServiceSpec, string]>([
  ["a bind mount", withBind, "grant bind"],
  ["a label", withLabels({ "shoal.api": "user:admin" }), "role admin"],
  ["another stack", withLabels({ [stackLabel]: "blog" }), "role admin"],
  [
    "tasks on managers",
    (spec) => ({ ...spec, task: { ...spec.task, placement: null } }),
    "grant managers",
  ],
])("an abort cannot restore %s that an admin has removed", async (_name, change, Missing) => {
  holdCanaries(change(find("services", "shop_a").spec));
  await fixture.call("operator", "POST", "/shoal/v1/services/shop_a/abort");
  expect(fixture.audit).toMatchObject([{ Verb: "abort", Result: "denied", Missing }]);
  expect(find("services", "shop_a").canary?.phase).toBe("holding");
});

test("an operator can roll a service back, but not update it", async () => {
  await update(1, 1, {});
  await update(1, 2, {});
  expect((await update(1, 3, {}, "operator")).status).toBe(403);
  const { meta, previousSpec } = find("services", "shop_a");
  const path = `/services/shop_a/update?version=${meta.version}&rollback=previous`;
  expect((await fixture.call("operator", "POST", path, aServiceBody("shop", "a"))).status).toBe(
    200,
  );
  expect(find("services", "shop_a").spec).toEqual(previousSpec);
});

test("an operator can abort the update of a service that keeps an admin's bind mount", async () => {
  const spec = withBind(find("services", "shop_a").spec);
  changeService({ spec });
  holdCanaries(withContainer(spec, { image: "old" }));
  await fixture.call("operator", "POST", "/shoal/v1/services/shop_a/abort");
  expect(fixture.audit).toMatchObject([{ Verb: "abort", Result: "allowed", Stack: "shop" }]);
});

test.each([
  ["viewer", "/shoal/v1/stacks/shop/deploy", "deploy", "shop"],
  ["viewer", "/shoal/v1/services/shop_a/promote", "promote", "shop_a"],
  ["deployer", "/shoal/v1/volumes/shop_a/move", "move", "shop_a"],
])("the refusal of a %s's POST %s is audited under its stack", async (user, path, Verb, name) => {
  await fixture.call(user, "POST", path, {});
  expect(fixture.audit).toMatchObject([{ Verb, Object: name, Stack: "shop", Result: "denied" }]);
});

test("a deployment that writes only a secret is audited under the name of the stack", async () => {
  const Secrets = [{ Name: "shop_new", Labels: { [stackLabel]: "shop" }, Data: btoa("a") }];
  await fixture.call("deployer", "POST", "/shoal/v1/stacks/shop/deploy", { Secrets });
  expect(fixture.audit).toMatchObject([{ Kind: "stack", Object: "shop", Result: "allowed" }]);
});

async function backUpVolume(secretData: string): Promise<void> {
  await fixture.call("root", "POST", "/secrets/create", {
    Name: "offsite",
    Data: btoa(secretData),
  });
  const [volume, task] = [find("volumes", "shop_a"), find("tasks", "shoptask")];
  const mounts = [aMount({ kind: "volume", source: "shop_a" })];
  const labels = { ...volume.labels, "shoal.backup": "offsite" };
  const failure = { transferId: "t", nodeId: "w1", at: fixture.clock.now() };
  const failures = [{ ...failure, reason: `cannot open s3:${marker}; check ${marker}` }];
  fixture.proposer.commit([
    updateRow("volumes", volume, { labels, failures }),
    updateRow("tasks", task, {
      spec: { ...task.spec, container: { ...task.spec.container, mounts } },
      status: { ...task.status, error: null },
    }),
  ]);
}

test.each(["volumes", "volumes/shop_a", "services/shop_a/explain"])(
  "%s quotes the backup secret and its repository only to admins",
  async (path) => {
    await backUpVolume(`RESTIC_REPOSITORY=/a\nRESTIC_PASSWORD=b\nHIDDEN_NAME=c`);
    const read = async (user: string) =>
      (await fixture.call(user, "GET", `/shoal/v1/${path}`)).text;
    for (const hidden of [marker, "HIDDEN_NAME"]) {
      expect(await read("admin")).toContain(hidden);
      for (const user of ["viewer", "deployer"]) expect(await read(user)).not.toContain(hidden);
    }
  },
);

test("users see the operations on their own volumes, and only admins see the errors", async () => {
  const names = [...fixture.store.view().table("volumes").all()].map(({ name }) => name);
  expect(names.length).toBeGreaterThan(1);
  for (const name of names) {
    const transfer = newTransfer({ id: "t", kind: "move", nodeId: "w1", copyId: "incoming" }, []);
    fixture.proposer.commit([updateRow("volumes", find("volumes", name), { transfer })]);
    const failed = { ...find("volumes", name), transfer };
    fixture.proposer.commit(failTransfer([failed], marker, fixture.clock.now()));
  }
  const read = async (user: string) => {
    const { text } = await fixture.call(user, "GET", "/events?since=0&until=1");
    const lines = text.split("\n").filter((line) => line.includes("move_fail"));
    return lines.map((line) => [JSON.parse(line).Actor.ID, line.includes(marker)]);
  };
  expect(await read("admin")).toEqual(names.map((name) => [name, true]));
  expect(await read("viewer")).toEqual([["shop_a", false]]);
});

test("a backup secret that the user cannot see is not reported as missing", async () => {
  await backUpVolume("RESTIC_REPOSITORY=/a\nRESTIC_PASSWORD=b");
  const reply = await fixture.call("deployer", "GET", "/shoal/v1/volumes/shop_a");
  expect(reply).toEqual({ status: 200, text: expect.not.stringContaining("not backed up") });
});

test("a deployer cannot remove the secret that holds the destination of backups", async () => {
  const volume = find("volumes", "shop_a");
  const labels = { ...volume.labels, "shoal.backup": "shop_a" };
  fixture.proposer.commit([updateRow("volumes", volume, { labels })]);
  const reply = await fixture.call("deployer", "DELETE", "/secrets/shop_a");
  expect(reply).toEqual({ status: 403, text: expect.stringContaining("destination of backups") });
});

test("a deployer sets up backups only to a shared destination, whose secret stays hidden", async () => {
  const { Name, Labels, TaskTemplate } = aServiceBody("shop", "db");
  const create = (destination: string) => {
    const labels = {
      "shoal.volume": "follow",
      "shoal.backup": destination,
      "shoal.backup.keep": "7d",
    };
    const Mounts = [
      { Type: "volume", Source: "shop_db", Target: "/db", VolumeOptions: { Labels: labels } },
    ];
    const task = { ...TaskTemplate, ContainerSpec: { Image: "busybox", Mounts } };
    return fixture.call("deployer", "POST", "/services/create", {
      Name,
      Labels,
      TaskTemplate: task,
    });
  };
  const refusal = (text: string) => ({ status: 403, text: expect.stringContaining(text) });
  const withoutSecret = await create("offsite");
  await fixture.call("root", "POST", "/secrets/create", { Name: "offsite", Data: btoa(marker) });
  expect(await create("offsite")).toEqual(withoutSecret);
  expect(withoutSecret).toEqual(refusal("--share-add backup:offsite"));
  const user = lookUp(fixture.store.view(), "users", "deployer");
  const shares = [...user.spec.shares, "backup:offsite", "backup:shop_a", "backup:shop_later"];
  fixture.proposer.commit([updateRow("users", user, { spec: { ...user.spec, shares } })]);
  for (const own of ["shop_a", "shop_later"])
    expect(await create(own)).toEqual(refusal("outside the user's stacks"));
  expect((await create("offsite")).status).toBe(201);
  expect(await fixture.call("deployer", "GET", "/secrets/offsite")).toEqual({
    status: 404,
    text: expect.stringContaining("--share-add secret:offsite"),
  });
});

test.each([
  ["Secrets", "secrets", "Secret"],
  ["Configs", "configs", "Config"],
] as const)("a deployer renews one of the %s that its service uses", async (field, table, noun) => {
  const labels = { [stackLabel]: "shop", "shoal.renew": "auto" };
  const file = (text: string) => ({ Name: "shop_key", Labels: labels, Data: btoa(text) });
  const findFile = () => lookUp(fixture.store.view(), table, "shop_key");
  await fixture.call("deployer", "POST", `/${table}/create`, file("1"));
  const { id, meta } = findFile();
  const File = { Name: "key", UID: "0", GID: "0", Mode: 292 };
  const references = [{ [`${noun}ID`]: id, [`${noun}Name`]: "shop_key", File }];
  const body = aServiceBody("shop", "b");
  const ContainerSpec = { Image: "busybox", [field]: references };
  const TaskTemplate = { ...body.TaskTemplate, ContainerSpec };
  await fixture.call("deployer", "POST", "/services/create", { ...body, TaskTemplate });

  const path = `/${table}/${id}/update?version=${meta.version}`;
  expect(await fixture.call("deployer", "POST", path, file("2"))).toMatchObject({ status: 200 });
  expect(findFile().id).not.toBe(id);
  expect(find("services", "shop_b").spec.task.container[table]).toMatchObject([
    { id: findFile().id },
  ]);
});

test("a deployer removes its own volume while a node has an old copy of it", async () => {
  const copies = [testCopy("replaced", "w1", "old")];
  fixture.proposer.commit([updateRow("volumes", find("volumes", "shop_a"), { copies })]);

  const { status } = await fixture.call("deployer", "DELETE", "/shoal/v1/volumes/shop_a?force=1");
  expect(status).toBe(204);
  expect(find("volumes", "shop_a")).toMatchObject({ generation: 2, copies });
});
