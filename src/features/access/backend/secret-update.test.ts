/** Tests `shoal secret update` against a real store and access control. */
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { runCli } from "../../../cli/testing/fixture-engine.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { type AccessFixture, aServiceBody, openAccessFixture } from "./testing/access-fixture.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
beforeEach(() => fixture.reset());
afterAll(() => fixture.close());

const getSecret = (name = "shop_a") => lookUp(fixture.store.view(), "secrets", name);
const update = async (user: string, name: string, content: string) =>
  runCli(["secret", "update", name, "-"], { DOCKER_HOST: await fixture.listenAs(user) }, content);

test("it renews a secret without the renew label, adds no label, and names the services", async () => {
  const { id, spec } = getSecret();
  const body = aServiceBody("shop", "web");
  const File = { Name: "password", UID: "0", GID: "0", Mode: 0o444 };
  const ContainerSpec = {
    Image: "busybox",
    Secrets: [{ SecretID: id, SecretName: "shop_a", File }],
  };
  const TaskTemplate = { ...body.TaskTemplate, ContainerSpec };
  await fixture.call("deployer", "POST", "/services/create", { ...body, TaskTemplate });
  expect(await update("deployer", "shop_a", "new")).toEqual({
    code: 0,
    out: "shop_a\n",
    err: "Updating service shop_web\n",
  });
  expect(getSecret().spec).toEqual({ ...spec, data: btoa("new") });
  const { secrets } = lookUp(fixture.store.view(), "services", "shop_web").spec.task.container;
  expect(secrets).toMatchObject([{ id: getSecret().id }]);
});

test("it says when no service is updated", async () => {
  expect((await update("root", "shop_a", "new")).err).toContain("No service mounts secret shop_a");
  expect((await update("root", "shop_a", "new")).err).toContain("already has this content");
});

test.each([
  ["empty content", "deployer", "shop_a", "", "data is empty"],
  ["oversized content", "deployer", "shop_a", "x".repeat(2_000_000), /larger|size|bytes/],
  ["another stack's secret", "deployer", "blog_a", "new", "not found"],
  ["an operator", "operator", "shop_a", "new", "role deployer"],
])("it refuses %s", async (_case, user, name, content, message) => {
  const before = getSecret(name);
  const { code, err } = await update(user, name, content);
  expect(code).toBe(1);
  expect(err).toMatch(message);
  expect(getSecret(name)).toBe(before);
});

test("Docker's own request still cannot change the content", async () => {
  const { id, meta, spec } = getSecret();
  const body = { Name: spec.name, Labels: spec.labels, Data: btoa("new") };
  const path = `/secrets/${id}/update?version=${meta.version}`;
  expect(await fixture.call("root", "POST", path, body)).toMatchObject({ status: 400 });
});
