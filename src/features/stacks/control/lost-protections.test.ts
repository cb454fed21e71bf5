import { expect, test } from "vitest";
import type { Labels } from "../../../model/stored.ts";
import { testVolumeMount } from "../../volumes/control/testing/volume-fixture.ts";
import { findLostBackups, findLostLogin } from "./lost-protections.ts";

const open = { "shoal.http": "a.test:80" };
const closed = { ...open, "shoal.http.login": "corp:groups=staff" };

test.for<[Labels, Labels, number]>([
  [closed, open, 1],
  [closed, { ...open, "shoal.http.login": "corp:groups=ops" }, 0],
  [closed, {}, 0],
  [open, open, 0],
])("a change from %j to %j has %i warnings", ([before, after, count]) => {
  expect(findLostLogin(before, after)).toHaveLength(count);
});

test.for<[string, Labels, number]>([
  ["db", {}, 1],
  ["db", { "shoal.volume": "pinned" }, 1],
  ["db", { "shoal.backup": "other" }, 0],
  ["other", {}, 0],
])("a mount with backups that becomes %s with %j has %i warnings", ([name, labels, count]) => {
  const before = testVolumeMount("db", { "shoal.backup": "offsite" });
  expect(findLostBackups([before], [testVolumeMount(name, labels)])).toHaveLength(count);
});
