/** Checks that plans and deployments apply a user's rights, and reveal nothing about other stacks. */
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { runCli } from "../../../cli/testing/fixture-engine.ts";
import { stackLabel } from "../model/user.ts";
import {
  type AccessFixture,
  aServiceBody,
  marker,
  openAccessFixture,
  stackPorts,
} from "./testing/access-fixture.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
beforeEach(() => fixture.reset());
afterAll(() => fixture.close());

const Labels = { [stackLabel]: "shop" };
const valid = aServiceBody("shop", "first");
const withContainer = (fields: object) => ({
  ...aServiceBody("shop", "b"),
  TaskTemplate: { ...valid.TaskTemplate, ContainerSpec: { Image: "busybox", ...fields } },
});
const send = (operation: string, body: object) =>
  fixture.call("deployer", "POST", `/shoal/v1/stacks/shop/${operation}`, body);

test.each([
  [withContainer({ Mounts: [{ Type: "bind", Source: "/srv", Target: "/srv" }] }), 403, "bind:/srv"],
  [aServiceBody("shop", "b", stackPorts.blog), 400, "a service of another stack"],
  [aServiceBody("shop", "b", 9_000), 403, "9000"],
])("a refused service stops the whole stack: %#", async (service, status, message) => {
  const digest = fixture.store.digest();
  for (const operation of ["plan", "deploy"]) {
    const reply = await send(operation, { Services: [valid, service] });
    expect(reply).toEqual({ status, text: expect.stringContaining(message) });
    expect(reply.text).not.toContain("blog");
  }
  expect(fixture.store.digest()).toBe(digest);
});

test("one refusal names all missing grants and ports, in a command that adds them", async () => {
  const Mounts = [{ Type: "bind", Source: "/srv/a;b", Target: "/srv" }];
  const Services = [
    aServiceBody("shop", "a", 9_000),
    withContainer({ Mounts, CapabilityAdd: ["NET_ADMIN"] }),
    { ...withContainer({ Mounts }), Name: "shop_c" },
  ];
  const digest = fixture.store.digest();
  const [planned, refused] = [await send("plan", { Services }), await send("deploy", { Services })];
  expect([planned, refused.status, fixture.store.digest()]).toEqual([refused, 403, digest]);
  const command =
    "user update deployer --ports-add 9000 --grant-add capability:NET_ADMIN --grant-add 'bind:/srv/a;b'";
  expect(JSON.parse(refused.text).message).toBe(
    `permission denied: user deployer may not publish port 9000 in shop_a, nor add a capability in shop_b, nor use a bind mount in shop_b: an admin can add these rights with \`shoal ${command}\``,
  );
  const env = { DOCKER_HOST: await fixture.listenAs("root") };
  expect(await runCli(command.replaceAll("'", "").split(" "), env)).toMatchObject({ code: 0 });
  expect(await send("deploy", { Services })).toMatchObject({ status: 200 });
});

test("a refusal names at most 20 rights", async () => {
  const Services = Array.from({ length: 25 }, (_, at) =>
    aServiceBody("shop", `s${at}`, 9_000 + at),
  );
  const { message } = JSON.parse((await send("deploy", { Services })).text);
  expect(message.match(/--ports-add/g)).toHaveLength(20);
});

test.each<[string, (name: string) => object]>([
  ["service", (Name) => ({ Services: [{ ...valid, Name }] })],
  ["secret", (Name) => ({ Secrets: [{ Name, Labels, Data: btoa(marker) }] })],
  ["network", (Name) => ({ Networks: [{ Name, Labels, Driver: "overlay" }] })],
  [
    "secret reference",
    (SecretName) => ({
      Services: [withContainer({ Secrets: [{ SecretName, File: { Name: "s" } }] })],
    }),
  ],
])("a plan does not reveal whether another stack has a %s", async (_kind, createBody) => {
  const [existing, absent] = [
    await send("plan", createBody("blog_a")),
    await send("plan", createBody("blog_z")),
  ];
  expect(existing.status).toBeGreaterThan(400);
  expect({ ...existing, text: existing.text.replaceAll("blog_a", "blog_z") }).toEqual(absent);
});

test("the quota counts all services of the file before any is written", async () => {
  await fixture.call("root", "POST", "/shoal/v1/quotas/shop", { Tasks: 2 });
  const digest = fixture.store.digest();
  const reply = await send("deploy", { Services: [valid, aServiceBody("shop", "b")] });
  expect(reply).toEqual({ status: 403, text: expect.stringContaining("would exceed its quota") });
  expect(fixture.store.digest()).toBe(digest);
});

test("revisions and the audit log record the user", async () => {
  await send("deploy", { Services: [valid], Message: "first" });
  expect(fixture.audit).toMatchObject([{ User: "deployer", Kind: "stack", Stack: "shop" }]);
  for (const path of ["stacks/shop", "services/shop_first"]) {
    const { text } = await fixture.call("viewer", "GET", `/shoal/v1/${path}/history`);
    expect(JSON.parse(text)).toMatchObject([{ Revision: 1, User: "deployer", Message: "first" }]);
  }
});

test.each([
  ["viewer", "shop/promote", "requires the role operator"],
  ["operator", "shop/promote", "none of its services has canaries"],
  ["operator", "shop/abort", "requires the role deployer"],
  ["deployer", "shop/abort", "it has no history"],
  ["deployer", "blog/promote", "stack blog not found"],
  ["deployer", "blog/abort", "stack blog not found"],
])("a %s's request for %s is answered with: %s", async (user, path, message) => {
  const { text } = await fixture.call(user, "POST", `/shoal/v1/stacks/${path}`, {});
  expect(text).toContain(message);
});

test("the audit log names the objects and fields that a deployment and its rollback change", async () => {
  const secret = (text: string) => [
    { Name: "shop_key", Labels: { ...Labels, "shoal.renew": "auto" }, Data: btoa(text) },
  ];
  const Mounts = [{ Type: "bind", Source: "/srv", Target: "/srv" }];
  const a = aServiceBody("shop", "a", stackPorts.shop);
  const deploy = async (user: string, body: object) =>
    expect(await fixture.call(user, "POST", "/shoal/v1/stacks/shop/deploy", body)).toEqual({
      status: 200,
      text: expect.stringContaining("Revision"),
    });
  await deploy("root", { Services: [a, withContainer({ Mounts })], Secrets: secret("1") });
  await deploy("deployer", {
    Services: [valid, withContainer({})],
    Secrets: secret(marker),
    Prune: true,
  });
  await fixture.call("root", "POST", "/shoal/v1/stacks/shop/rollback?to=1", {});
  const mounts = "Spec.TaskTemplate.ContainerSpec.Mounts";
  const summaries = fixture.audit.map(({ Changes = [] }) =>
    Changes.map(({ Action, Kind, Object: name, Changed = [] }) =>
      [Action, Kind, name, ...Changed].join(" "),
    ).sort(),
  );
  expect(summaries).toEqual([
    ["create secret shop_key", "create service shop_b"],
    [
      "create service shop_first",
      "remove service shop_a",
      "update secret shop_key Spec.Data",
      `update service shop_b ${mounts}`,
    ],
    ["create service shop_a", "remove service shop_first", `update service shop_b ${mounts}`],
  ]);
  expect(JSON.stringify(fixture.audit)).not.toMatch(new RegExp(`${marker}|${btoa(marker)}|/srv`));
});

test("plans, rollbacks and exports do not name another stack's network", async () => {
  const service = aServiceBody("shop", "b");
  const attached = {
    ...service,
    TaskTemplate: { ...service.TaskTemplate, Networks: [{ Target: "blog_a" }] },
  };
  const path = "/shoal/v1/stacks/shop";
  await fixture.call("root", "POST", `${path}/deploy`, { Services: [attached] });
  const { Id, IPAM } = JSON.parse((await fixture.call("root", "GET", "/networks/blog_a")).text);
  const replies = [
    await send("plan?values=1", { Services: [service] }),
    await fixture.call("deployer", "POST", "/shoal/v1/services/shop_b/plan?values=1", service),
    await fixture.call("deployer", "GET", `${path}/file?export=1`),
    await send("deploy", { Services: [service] }),
    await send("rollback/plan?to=1&values=1", {}),
    await send("rollback?to=1", {}),
    await fixture.call("deployer", "POST", "/shoal/v1/services/shop_b/rollback?to=1"),
    await send("plan", { Networks: [{ Name: "shop_n", Labels, Driver: "overlay", IPAM }] }),
  ];
  expect(replies.map(({ status }) => status >= 400)).toEqual([
    false,
    false,
    false,
    false,
    true,
    true,
    true,
    true,
  ]);
  expect(replies[0]?.text).toContain(Id);
  expect(replies.at(-1)?.text).toContain("another stack");
  expect(replies.filter(({ text }) => text.includes("blog"))).toEqual([]);
});
