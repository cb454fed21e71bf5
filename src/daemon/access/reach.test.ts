import { afterAll, beforeAll, expect, test } from "vitest";
import { type AccessFixture, openAccessFixture } from "./testing/access-fixture.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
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
