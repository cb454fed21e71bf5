import { expect, test } from "vitest";
import { createClusterFixture } from "../../../manager/testing/cluster-fixture.ts";
import { type UserSpec, validateUserSpec } from "../model/user.ts";
import { ownsImageName, requireBuildGrant, requireOwnImageName } from "./image-names.ts";
import { insertStackService } from "./testing/stack-rows.ts";

const user: UserSpec = {
  name: "ci",
  role: "deployer",
  stacks: ["shop", "l*", "a.b"],
  shares: [],
  ports: [],
  grants: [],
};
const { store, proposer } = createClusterFixture([]);
proposer.commit([insertStackService("shop_admin", "a", "busybox")]);
const viewer = { user, view: store.view(), registryHosts: ["registry.test"] };

test.each([
  "shop_web",
  "shop_web:1",
  `shop_files.conf@sha256:${"0".repeat(64)}`,
  "shop/web",
  "shop/team/web:1",
  "docker.io/library/shop_web",
  "registry.test/shop_web:1",
  "registry.test/shop/web",
  "lab_web",
  "library_web",
  "shop_admin",
  "shop_admins_web",
  "shop/admin_web",
  "a.b_web",
])("%s belongs to the user's stacks", (name) => {
  expect(ownsImageName(viewer, name)).toBe(true);
});

test.each([
  "shop",
  "shop:1",
  "shopping_web",
  "postgres:17",
  "library/postgres",
  "library/team/web",
  "registry.test/library/postgres",
  "other.test/shop_web",
  "other/shop_web",
  "a.b/web",
  "localhost/web",
])("%s does not belong to the user's stacks", (name) => {
  expect(ownsImageName(viewer, name)).toBe(false);
  expect(() => requireOwnImageName(viewer, "tag", name)).toThrow("STACK_NAME or STACK/NAME");
});

test.each(["shop_admin_a", "shop_admin_b:1", "shop_admin/a", "registry.test/shop_admin_a"])(
  "%s belongs to the stack with the longer name",
  (name) => {
    expect(() => requireOwnImageName(viewer, "tag", name)).toThrow("of the form shop/NAME");
  },
);

test("a refusal names the missing grant, which is valid", () => {
  expect(() => requireBuildGrant(user, "build an image")).toThrow(
    "shoal user update ci --grant-add build",
  );
  const granted = { ...user, grants: ["build"] };
  expect(() => validateUserSpec(granted)).not.toThrow();
  expect(() => requireBuildGrant(granted, "build an image")).not.toThrow();
});
