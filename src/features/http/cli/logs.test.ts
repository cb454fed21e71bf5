/** Runs `shoal http logs` against log files, which stand for those of two nodes. */
import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { failure } from "../../../lib/errors.ts";
import { currentLevel, featureLevels, hasLevel } from "../../../model/feature-level.ts";
import { aDescription } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import { MergedAccessLogs, type NodeLogReader } from "../backend/access-logs.ts";
import { anEntryNode, HttpFixture } from "../backend/testing/http-fixture.ts";
import type { NodeLogQuery } from "../model/access-log.ts";
import type { AccessLogEntry } from "../model/proxy.ts";
import { serveAccessLog } from "../node/adapters/access-log.ts";

let directory = "";
const readFile: NodeLogReader = (node, query, signal) => {
  // An earlier release ignores the parameter.
  if (!hasLevel(node, featureLevels.frontDoor)) query.delete("filters");
  return serveAccessLog(join(directory, node.id, "access.log"), query, signal);
};
const swarm = new HttpFixture({ readAccessLog: readFile });

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "shoal-access-log-"));
  swarm.access.proposer.commit([insertRow("nodes", anEntryNode("w2"))]);
  await swarm.serve("shop_web", { "shoal.http": "shop.test:80" });
  await swarm.serve("blog_web", { "shoal.http": "blog.test:80" });
});
afterEach(() => rmSync(directory, { recursive: true }));

function append(node: string, second: number, stream: string, text: string, count = 1): void {
  const time = new Date(swarm.access.clock.now() + second * 1000).toISOString();
  mkdirSync(join(directory, node), { recursive: true });
  const line = `${JSON.stringify({ log: `${text}\n`, stream, time })}\n`;
  appendFileSync(join(directory, node, "access.log"), line.repeat(count));
}

function log(node: string, second: number, uri: string, service = "shop_web", count = 1): void {
  const request = { service, client: "192.0.2.9", method: "GET", host: "shop.test", uri };
  const response = {
    protocol: "HTTP/2.0",
    status: 200,
    bytes: 5,
    ms: 3,
    task: "t.80",
    state: "--",
  };
  append(node, second, "stdout", JSON.stringify({ ...request, ...response }), count);
}

const listUris = async (flags: string, user = "root") =>
  (await swarm.shoal(`http logs --format {{.URI}} ${flags}`.trim(), user)).out.trim().split("\n");

test("merges the nodes by time, and escapes the text of clients", async () => {
  log("w1", 1, "/1");
  log("w2", 2, '/2\x1b[2J\n"\u202e');
  log("w1", 3, "/3");
  append("w1", 3, "stdout", '{"service":"cut off');
  expect(await swarm.shoal("http logs")).toEqual({
    code: 0,
    err: "",
    out: `\
2023-11-14T22:13:21.000Z w1 shop_web 192.0.2.9 "GET shop.test/1 HTTP/2.0" 200 5B 3ms
2023-11-14T22:13:22.000Z w2 shop_web 192.0.2.9 "GET shop.test/2\\u001b[2J\\n\\"\\u202e HTTP/2.0" 200 5B 3ms
2023-11-14T22:13:23.000Z w1 shop_web 192.0.2.9 "GET shop.test/3 HTTP/2.0" 200 5B 3ms
`,
  });
  expect(await listUris("")).toEqual(["/1", '/2\\u001b[2J\\n"\\u202e', "/3"]);
  expect(await swarm.shoal("http logs --since 5m")).toEqual({ code: 0, out: "", err: "" });
  const { out } = await swarm.shoal("http logs --format json --since 2023-11-14T22:13:22.5Z");
  expect(JSON.parse(out)).toMatchObject({ Node: "w1", URI: "/3", Status: 200, Task: "t.80" });
});

test("--tail counts only the lines of the service, however far back they are", async () => {
  for (const uri of ["/1", "/2", "/3"]) log("w1", 1, uri);
  log("w1", 2, "/blog", "blog_web", 5_000);
  expect(await listUris("--tail 2 shop_web")).toEqual(["/2", "/3"]);
  expect(await listUris("--tail 1 shop_web")).toEqual(["/3"]);
  expect(await listUris("--tail 9 shop_web")).toEqual(["/1", "/2", "/3"]);
  expect(await listUris("--tail 0")).toEqual([""]);
  expect(await listUris("")).toHaveLength(5_003);
});

test("a user reads only the requests of the user's services", async () => {
  log("w1", -1, "/of-an-earlier-service");
  log("w1", 1, "/shop");
  log("w1", 2, "/blog", "blog_web");
  log("w1", 3, "/no-route", "-");
  append("w1", 4, "stderr", "[WARNING] a message");
  expect(await listUris("", "operator")).toEqual(["/shop"]);
  expect((await swarm.shoal("http logs blog_web", "operator")).err).toContain("not found");
  expect((await swarm.shoal("http logs", "viewer")).err).toContain("the role operator");
  expect((await swarm.shoal("http logs --proxy", "deployer")).err).toContain("the role admin");
  expect((await swarm.shoal("http logs --proxy")).out).toMatch(/^\S+ w1 \[WARNING\] a message\n$/);
});

test("a node that is down is reported, and the others are printed", async () => {
  swarm.access.proposer.commit([insertRow("nodes", anEntryNode("w3", { state: "down" }))]);
  log("w1", 1, "/1");
  expect(await swarm.shoal("http logs --format {{.URI}}")).toEqual({
    code: 1,
    out: "/1\n",
    err: "WARNING: the log of w3 is missing: the node is down\n",
  });
});

function merge(read: NodeLogReader, follow: boolean, changes: Partial<NodeLogQuery> = {}) {
  const { store, clock } = swarm.access;
  const query = { follow, tail: -1, sinceNs: null, isProxy: false, services: null, ...changes };
  const records = new MergedAccessLogs({ store, clock, read }, query).records(
    new AbortController().signal,
  );
  return records[Symbol.asyncIterator]();
}

test("a node that hangs delays the others for one second", async () => {
  log("w1", 1, "/1");
  const records = merge(async function* (node, ...rest) {
    if (node.id === "w2") await new Promise(() => {});
    yield* readFile(node, ...rest);
  }, false);
  const first = records.next();
  await swarm.access.clock.advance(1_000);
  expect((await first).value).toMatchObject({ Node: "w1", Request: { uri: "/1" } });
  await records.return?.();
});

test("following continues after a lost connection without repeating a line", async () => {
  for (const uri of ["/1", "/2"]) log("w1", 1, uri);
  let isLost = false;
  const records = merge(async function* (node, ...rest) {
    for await (const line of readFile(node, ...rest)) {
      yield line;
      if (isLost) continue;
      isLost = true;
      throw failure("unavailable", "the connection was reset");
    }
  }, true);
  const next = async () => {
    const { value } = await records.next();
    return value.Error ?? value.Request.uri;
  };
  const first = next();
  await swarm.access.clock.advance(1_000);
  expect([await first, await next()]).toEqual(["/1", "the connection was reset"]);
  // The second node has had no log so far.
  log("w2", 2, "/3");
  await swarm.access.clock.advance(1_000);
  expect([await next(), await next()].sort()).toEqual(["/2", "/3"]);
  log("w1", 3, "/4");
  expect(await next()).toBe("/4");
  await records.return?.();
  expect(swarm.access.clock.pending).toBe(0);
});

function logEntry(node: string, second: number, fields: Partial<AccessLogEntry>, count = 1): void {
  const request = { service: "shop_web", client: "192.0.2.9", method: "GET", host: "shop.test" };
  const response = {
    protocol: "HTTP/2.0",
    status: 200,
    bytes: 5,
    ms: 3,
    task: "t.80",
    state: "--",
  };
  append(node, second, "stdout", JSON.stringify({ ...request, ...response, ...fields }), count);
}

const tcp = { protocol: "TCP", method: "-", uri: "-", status: 0, ms: 1 };

test.each([
  ["the current", "w3"],
  ["an earlier", "w2"],
])("filters select the lines of a node of %s release, and --tail counts those", async (_, node) => {
  const description = aDescription({ hostname: "w3", featureLevel: currentLevel });
  swarm.access.proposer.commit([insertRow("nodes", anEntryNode("w3", { description }))]);
  logEntry(node, 1, { uri: "/api/a", status: 500, ms: 500 });
  logEntry(node, 1, { uri: "/b", status: 503, client: "2001:db8::1" });
  logEntry(node, 2, { uri: "/api/c", status: 404, client: "198.51.100.7", ms: 2_000 });
  logEntry(node, 3, { uri: "/left", status: -1, client: "-" });
  logEntry(node, 3, tcp);
  logEntry(node, 4, { uri: "/ok" }, 1_500);
  for (const [flags, expected] of [
    ["status=5xx", "/api/a /b"],
    ["status=5xx --tail 1", "/b"],
    ["status=5xx --tail 0", ""],
    ["status=404 --filter status=503 --tail 5", "/b /api/c"],
    ["status=400-500", "/api/a /api/c"],
    ["duration=500ms", "/api/a /api/c"],
    ["path=/api --filter duration=1s", "/api/c"],
    ["client=198.51.100.0/24", "/api/c"],
    ["client=2001:db8::1", "/b"],
  ]) {
    expect((await listUris(`--filter ${flags}`)).join(" "), flags).toBe(expected);
  }
});

test("a filtered log of an earlier release is followed without repeating a line", async () => {
  for (const uri of ["/1", "/2"]) logEntry("w2", 1, { uri, status: 500 });
  logEntry("w2", 1, { uri: "/ok" });
  const records = merge(readFile, true, { tail: 1, filters: { status: ["5xx"] } });
  const first = records.next();
  await swarm.access.clock.advance(1_000);
  expect((await first).value.Request.uri).toBe("/2");
  logEntry("w2", 1, { uri: "/ok" });
  logEntry("w2", 1, { uri: "/3", status: 502 });
  expect((await records.next()).value.Request.uri).toBe("/3");
  await records.return?.();
});

test.each([
  ["code=500", "invalid filter 'code': use client, duration, path, status"],
  ["status=6xx", "invalid filter 'status=6xx': expected a status, a class or a range"],
  ["status=499-400", "expected a status"],
  ["status=", "expected a status"],
  ["duration=5", "expected the least duration, such as 500ms"],
  ["path=api", "expected the start of a path"],
  ["client=192.0.2.0/33", "expected an IP address or a subnet"],
  [`path=/${"a".repeat(1_000)}`, "the filters exceed 1000 bytes"],
  ["status=500 --proxy", "filters select requests"],
])("invalid filter %# is refused", async (filter, message) => {
  const { code, err } = await swarm.shoal(`http logs --filter ${filter}`);
  expect([code, err]).toEqual([1, expect.stringContaining(message)]);
});

test("a TCP connection is printed without a method, a path or a status", async () => {
  logEntry("w1", 1, tcp);
  expect((await swarm.shoal("http logs")).out).toContain(
    ' w1 shop_web 192.0.2.9 "TCP shop.test" - 5B 1ms\n',
  );
});
