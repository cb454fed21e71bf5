import { expect, test } from "vitest";
import { type UserSpec, validateUserSpec } from "../model/user.ts";
import { ownsImageName, requireBuildGrant, requireOwnImageName } from "./image-names.ts";

const user: UserSpec = {
  name: "ci",
  role: "deployer",
  stacks: ["shop", "l*", "a.b"],
  shares: [],
  ports: [],
  grants: [],
};
const hosts = ["registry.test"];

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
  "a.b_web",
])("%s belongs to the user's stacks", (name) => {
  expect(ownsImageName(user, name, hosts)).toBe(true);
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
  expect(ownsImageName(user, name, hosts)).toBe(false);
  expect(() => requireOwnImageName(user, "tag", name, hosts)).toThrow("STACK_NAME or STACK/NAME");
});

test("a refusal names the missing grant, which is valid", () => {
  expect(() => requireBuildGrant(user, "build an image")).toThrow(
    "shoal user update ci --grant-add build",
  );
  const granted = { ...user, grants: ["build"] };
  expect(() => validateUserSpec(granted)).not.toThrow();
  expect(() => requireBuildGrant(granted, "build an image")).not.toThrow();
});
