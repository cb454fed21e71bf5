import { expect, test } from "vitest";
import { projectLabel } from "../../../model/image.ts";
import { emptyImageConfig } from "../../../specs/image/config.ts";
import type { UserSpec } from "../../access/model/user.ts";
import { StackFixture } from "../../stacks/backend/testing/stack-fixture.ts";
import type { BuildJson } from "../model/build-log.ts";
import { checkSource, isForeignBase, selectReadableBuilds } from "./rights.ts";

test.each([
  ["st", ["in use", "new"]],
  ["s*", ["in use", "new"]],
  ["blog", []],
])("a user of %s reads the builds %j", async (pattern, expected) => {
  const stack = new StackFixture();
  const { clock, store } = stack.cluster;
  const imageId = `sha256:${"a".repeat(64)}`;
  const build = (ID: string, ImageID: string | null): BuildJson => {
    const StartedAt = new Date(clock.now()).toISOString();
    return { ID, ImageID, StartedAt, Name: "st_web", State: "succeeded", IsTruncated: false };
  };
  const builds = [build("of an earlier owner", null), build("in use", imageId)];
  await stack.deploy(`services: {web: {image: "st_web@${imageId}"}}`);
  const user: UserSpec = {
    name: "bob",
    role: "operator",
    stacks: [pattern],
    grants: [],
    shares: [],
    ports: [],
  };
  stack.addUser(user);
  builds.push(build("new", null));
  expect(selectReadableBuilds(store.view(), user, "st", builds).map(({ ID }) => ID)).toEqual(
    expected,
  );
});

const [id, manifest] = [`sha256:${"a".repeat(64)}`, `sha256:${"b".repeat(64)}`];

test.each([
  [`shop_admin_a@${manifest}`, "shop_admin", true],
  [`shop_files.conf@${manifest}`, "Shop", true],
  [`shop_base@${id}`, "crm", true],
  [`shop_admin_panel@${id}`, "shop", false],
  ["shop_api_base:1", "shop_api", false],
])("the base image %s of project %s is refused to stack shop: %s", (name, project, expected) => {
  const config = { ...emptyImageConfig, labels: { [projectLabel]: project } };
  expect(isForeignBase("shop", name, { id, config })).toBe(expected);
});

test("a deployer's build takes only a name of its stack", () => {
  const rights = { role: "deployer", grants: [], shares: [], ports: [] } as const;
  const check = (name: string) => () =>
    checkSource({ ...rights, name: "ana", stacks: ["shop"] }, "shop", { name, kind: "files" });
  expect(check("shop_files.conf")).not.toThrow();
  for (const name of ["crm_web", "postgres"]) expect(check(name)).toThrow("must be shop_NAME");
});
