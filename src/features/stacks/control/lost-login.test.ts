import { expect, test } from "vitest";
import type { Labels } from "../../../model/stored.ts";
import { findLostLogin } from "./lost-login.ts";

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
