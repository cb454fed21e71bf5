/** Checks that an audit entry has the stacks of the objects that a request concerns. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { matchesAuditQuery } from "../model/audit.ts";
import { type AccessFixture, openAccessFixture } from "./testing/access-fixture.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
afterAll(() => fixture.close());

async function record(user: string, line: string) {
  const [method = "", path = ""] = line.split(" ");
  await fixture.call(user, method, `/shoal/v1/${path}`);
  const entry = fixture.audit.at(-1);
  const stacks = ["blog", "shop"].filter(
    (stack) => entry && matchesAuditQuery({ ...entry, Node: "" }, { since: "", user: "", stack }),
  );
  return [entry?.Object, stacks.join(), entry?.Result].join(" ");
}

test.for([
  ["deployer", "GET logs?service=shop_a", "shop_a shop allowed"],
  ["deployer", "GET http/logs?service=shop_a", "shop_a shop allowed"],
  ["deployer", "DELETE logs?service=shop_a", "shop_a shop allowed"],
  ["admin", "GET logs?service=shop_a&service=blog_a", "shop_a,blog_a blog,shop allowed"],
  ["deployer", "DELETE logs?all=1", "all  allowed"],
  ["deployer", "DELETE logs?service=blog_a", "blog_a blog denied"],
  ["deployer", "GET logs?service=blog_a", "blog_a blog denied"],
  ["deployer", "GET http/logs?service=blog_a", "blog_a blog denied"],
  ["deployer", "DELETE logs?service=typo", "typo  failed"],
])("%s: %s is recorded as %j", async ([user = "", line = "", expected]) => {
  expect(await record(user, line)).toBe(expected);
});
