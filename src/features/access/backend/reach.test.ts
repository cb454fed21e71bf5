import { afterAll, beforeAll, expect, test } from "vitest";
import { stackLabel } from "../model/user.ts";
import { type AccessFixture, aServiceBody, openAccessFixture } from "./testing/access-fixture.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
  const post = (path: string, body: object) => fixture.call("root", "POST", path, body);
  await post("/shoal/v1/users/create", { Name: "bo", Role: "deployer", Stacks: ["blog"] });
  const hidden = aServiceBody("edge", "hidden");
  await post("/services/create", aServiceBody("edge", "proxy"));
  await post("/services/create", {
    ...hidden,
    TaskTemplate: { ...hidden.TaskTemplate, Networks: [] },
  });
  const web = aServiceBody("shop", "web");
  await post("/services/create", {
    ...web,
    Labels: { [stackLabel]: "shop", "shoal.allow-from": "edge_proxy:8000" },
  });
});
afterAll(() => fixture.close());

const reach = (user: string, source: string, target: string) =>
  fixture.call(user, "GET", `/shoal/v1/networks/reach?source=${source}&target=${target}`);

test("a viewer can check the services of their own stack", async () => {
  expect((await reach("viewer", "shop_a", "shop_a:80")).status).toBe(200);
});

test.each([
  ["NAME", "shop_a"],
  ["shop_a", "NAME"],
])("from %s to %s, another stack's service looks like a missing one", async (source, target) => {
  const ask = async (name: string) => {
    const reply = await reach(
      "deployer",
      source.replace("NAME", name),
      target.replace("NAME", name),
    );
    expect(reply.status).toBe(404);
    return JSON.stringify(reply).replaceAll(name, "NAME");
  };
  expect(await ask("blog_a")).toBe(await ask("blog_b"));
});

test.each([
  ["edge_proxy", "shop_web:8000", 200, '"Allowed":true'],
  ["edge_proxy", "shop_web:9000", 200, "does not list edge_proxy for port 9000"],
  ["shop_web", "edge_proxy", 404, "not found"],
  ["edge_proxy", "blog_a", 404, "not found"],
  ["edge_hidden", "shop_web", 404, "not found"],
])("a deployer checks the way from %s to %s", async (source, target, status, text) => {
  expect(await reach("deployer", source, target)).toEqual({
    status,
    text: expect.stringContaining(text),
  });
});
