/** Verifies that `shoal http logs` selects requests by the stack that was recorded with them. */
import { appendFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { HttpFixture } from "../backend/testing/http-fixture.ts";
import { serveAccessLog } from "../node/adapters/access-log.ts";

let directory = "";
let isEarlierRelease = false;
const swarm = new HttpFixture({
  readAccessLog(_node, query, signal) {
    if (isEarlierRelease) query.delete("stacks");
    return serveAccessLog(join(directory, "access.log"), query, signal);
  },
});

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "shoal-access-log-"));
  isEarlierRelease = false;
  await swarm.serve("shop_api", { "shoal.http": "shop.test:80" });
  await swarm.serve("blog_web", { "shoal.http": "blog.test:80" });
  log(-1, "/before-the-grant", "shop_backend", "shop");
  log(1, "/renamed", "shop_backend", "shop");
  log(2, "/without-a-stack", "shop_api");
  log(3, "/current", "shop_api", "shop");
  log(4, "/same-name", "shop_api", "blog");
  log(5, "/same-prefix", "shop_x_web", "shop_x");
  log(6, "/blog", "blog_web", "blog");
});
afterEach(() => rmSync(directory, { recursive: true }));

function log(second: number, uri: string, service: string, stack?: string): void {
  const time = new Date(swarm.access.clock.now() + second * 1000).toISOString();
  const log = `${JSON.stringify({ service, stack, uri })}\n`;
  appendFileSync(
    join(directory, "access.log"),
    `${JSON.stringify({ log, stream: "stdout", time })}\n`,
  );
}

const listUris = async (flags: string, user = "root") =>
  (await swarm.shoal(`http logs --format {{.URI}} ${flags}`.trim(), user)).out.trim().split("\n");
const ownUris = ["/renamed", "/without-a-stack", "/current"];

test("--stack shows the requests of a service that is gone, and none of another stack", async () => {
  expect(await listUris("--stack shop")).toEqual(["/before-the-grant", ...ownUris]);
  expect(await listUris("--stack shop --tail 3")).toEqual(ownUris);
  expect((await swarm.shoal("http logs --stack shoo")).err).toContain("stack shoo not found");
});

test("a user sees only the user's stacks, from the time at which they were granted", async () => {
  expect(await listUris("--stack shop", "operator")).toEqual(ownUris);
  expect(await listUris("", "operator")).toEqual(ownUris);
  expect(await listUris("shop_api", "operator")).toEqual(ownUris.slice(1));
  expect((await swarm.shoal("http logs --stack blog", "operator")).err).toContain("not found");
});

test("a node of an earlier release sends the requests of the current services", async () => {
  isEarlierRelease = true;
  expect(await listUris("--stack shop")).toEqual(ownUris.slice(1));
});
