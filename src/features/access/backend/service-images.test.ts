/** The images that a deployer's services may run. */
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { lookUp } from "../../../manager/common/lookup.ts";
import { insertRow } from "../../../store/actions.ts";
import { insertStackService } from "../control/testing/stack-rows.ts";
import { type AccessFixture, aServiceBody, openAccessFixture } from "./testing/access-fixture.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
beforeEach(() => fixture.reset());
afterAll(() => fixture.close());

function toBody(name: string, ContainerSpec: object) {
  const body = aServiceBody("shop", name);
  return { ...body, TaskTemplate: { ...body.TaskTemplate, ContainerSpec } };
}
const create = async (name: string, container: object) =>
  (await fixture.call("deployer", "POST", "/services/create", toBody(name, container))).status;

function addBuilder(): void {
  const spec = {
    name: "b",
    role: "deployer",
    stacks: ["blog"],
    shares: [],
    ports: [],
    grants: ["build"],
  } as const;
  const hosted = { id: "1", repository: "blog/web", digest: "sha256:1", tags: [], nodes: [] };
  fixture.proposer.commit([
    insertRow("users", { id: "b", spec, certificates: [] }),
    insertRow("hostedManifests", hosted),
  ]);
}

test.each([
  [{ Image: "blog_web:1" }, 403],
  [{ Image: "registry.test/blog/web" }, 403],
  [{ Image: "busybox", Mounts: [{ Type: "image", Source: "blog_web", Target: "/a" }] }, 403],
  [{ Image: "blog/web" }, 201],
  [{ Image: "registry.test/blog/other" }, 201],
  [{ Image: "base_image:1" }, 201],
])(
  "once stack blog has a user with the grant build, %j gets status %d",
  async (container, status) => {
    addBuilder();
    expect(await create("new", container)).toBe(status);
  },
);

test("a service keeps the image of another stack that it already runs", async () => {
  expect(await create("old", { Image: "blog_web:1" })).toBe(201);
  addBuilder();
  const { version } = lookUp(fixture.store.view(), "services", "shop_old").meta;
  const body = toBody("old", { Image: "blog_web:2" });
  const reply = await fixture.call(
    "deployer",
    "POST",
    `/services/shop_old/update?version=${version}`,
    body,
  );
  expect(reply.status).toBe(200);
});

const [builtId, otherId] = ["a", "b"].map((digit) => `sha256:${digit.repeat(64)}`);

test.each([
  [{ Image: `shop_admin_a@${builtId}` }, 403],
  [{ Image: `shop_admin_a@${otherId}` }, 403],
  [{ Image: `shop_web:1@${builtId}` }, 403],
  [{ Image: builtId }, 403],
  [{ Image: "a".repeat(12) }, 403],
  [{ Image: "shop_admin_tool:1" }, 403],
  [{ Image: "busybox", Mounts: [{ Type: "image", Source: builtId, Target: "/a" }] }, 403],
  [{ Image: `shop_admin_panel@${otherId}` }, 201],
  [{ Image: "shop_web:1" }, 201],
])("beside the admin's stack shop_admin, %j gets status %d", async (container, status) => {
  fixture.proposer.commit([insertStackService("shop_admin", "a", `shop_admin_a@${builtId}`)]);
  expect(await create("new", container)).toBe(status);
});
