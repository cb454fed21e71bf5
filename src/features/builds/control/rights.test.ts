import { expect, test } from "vitest";
import type { UserSpec } from "../../access/model/user.ts";
import { StackFixture } from "../../stacks/backend/testing/stack-fixture.ts";
import type { BuildJson } from "../model/build-log.ts";
import { selectReadableBuilds } from "./rights.ts";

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
