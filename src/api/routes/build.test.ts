/**
 * Tests that `docker build` options reach the backend and that the output has the format that the
 * Docker CLI expects. Sends requests over a real socket.
 */
import { once } from "node:events";
import { connect } from "node:net";
import { afterEach, beforeEach, expect, test } from "vitest";
import { serve, type TestServer } from "../testing/serve.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

const registries = Buffer.from(JSON.stringify({ "reg:5000": { username: "ana" } })).toString(
  "base64",
);
const build = (query: string, body = "tar") =>
  served.raw(
    `POST /v1.50/build?${query} HTTP/1.1\r\nHost: x\r\nX-Registry-Config: ${registries}\r\nContent-Type: application/x-tar\r\nContent-Length: ${body.length}\r\nConnection: close\r\n\r\n${body}`,
  );
const text = (value: unknown) => encodeURIComponent(JSON.stringify(value));

test("passes the build options to the backend", async () => {
  const query = `t=a&t=b:1&nocache=1&pull=1&target=x&networkmode=none&memory=10000000&shmsize=7&buildargs=${text({ A: "1", B: null })}&labels=${text({ l: "2" })}&extrahosts=h:10.0.0.1&platform=linux/arm64`;
  const answer = await build(query);
  expect(answer).toContain('{"stream":"Step 1/1 : FROM a\\n"}');
  expect(answer).toContain(`{"aux":{"ID":"sha256:${"b".repeat(64)}"}}`);
  expect(served.state.calls).toMatchObject([
    {
      name: "builds.build",
      value: {
        bytes: 3,
        tags: ["a", "b:1"],
        args: [["A", "1"]],
        labels: { l: "2" },
        target: "x",
        usesCache: false,
        alwaysPull: true,
        platform: "linux/arm64",
        credentials: [["reg:5000", { username: "ana" }]],
        container: {
          spec: { hosts: ["10.0.0.1 h"] },
          limits: { memoryBytes: 10_000_000 },
          host: { networkMode: "none", shmBytes: 7 },
        },
      },
    },
  ]);
});

test("--cache-from with a missing image disables the cache", async () => {
  for (const [names, usesCache] of [
    [[], true],
    [["nowhere"], false],
    [["nowhere", "busybox"], true],
  ] as const) {
    await build(`cachefrom=${text(names)}`);
    expect(served.state.calls.at(-1)).toMatchObject({ value: { usesCache } });
  }
});

test("a quiet build prints only the image ID", async () => {
  const answer = await build("q=1");
  expect(answer).toContain(`{"stream":"sha256:${"b".repeat(64)}\\n"}`);
  expect(answer).not.toContain("Step");
  const failed = await build("q=1&dockerfile=fails");
  expect(failed).toContain('{"stream":"Step 1/1 : FROM a\\n"}');
});

test("an error before any output sets the HTTP status, and a failed command reports its exit code", async () => {
  const refused = await build("dockerfile=none");
  expect(refused).toContain("400 Bad Request");
  expect(refused).toContain("Cannot locate specified Dockerfile: none");
  const failed = await build("dockerfile=fails");
  expect(failed).toContain(
    '{"errorDetail":{"code":3,"message":"a command failed"},"error":"a command failed"}',
  );
});

test.each([
  ["squash=1", 400, "experimental mode"],
  ["buildargs=[", 400, "is not valid JSON"],
  ["memory=x", 400, "is not a number"],
])("rejects %s", async (query, status, message) => {
  const answer = await build(query);
  expect(answer).toContain(` ${status} `);
  expect(answer).toContain(message);
  expect(served.state.calls).toEqual([]);
});

test("lists and prunes the build cache", async () => {
  const usage = (await served.call("GET", "/system/df")).json() as { BuildCache: unknown };
  expect(usage.BuildCache).toMatchObject([{ Size: 7, UsageCount: 2, Shared: true, InUse: true }]);
  const pruned = await served.call("POST", "/build/prune?all=true");
  expect(pruned.json()).toEqual({ CachesDeleted: ["c".repeat(64)], SpaceReclaimed: 7 });
});

test.each([
  ["rm=0", "all"],
  ["rm=1", "failed"],
  ["", "failed"],
  ["rm=0&forcerm=1", undefined],
])("with %j, the containers that are kept are: %s", async (query, kept) => {
  await served.call("POST", `/build?${query}`, "");
  const { keptContainers } = Object(served.state.calls.at(-1)?.value);
  expect(keptContainers).toBe(kept);
});

test.each([
  ["/build?version=3", 400, "invalid version"],
  ["/build?isolation=hyperv", 400, "hyperv"],
  [`/build?outputs=${encodeURIComponent('[{"Type":"tar"}]')}`, 400, "outputs requires BuildKit"],
  ["/build?version=2&remote=client-session", 400, "requires a session"],
  ["/build/prune?keep-storage=much", 400, "keep-storage is in bytes"],
  ["/build/prune?min-free-space=1", 501, "min-free-space is not supported"],
])("rejects POST %s", async (url, status, message) => {
  const answer = await served.call("POST", url, "");
  expect([answer.status, answer.text]).toEqual([status, expect.stringContaining(message)]);
});

test.each([
  [{ label: ["x"] }, "", 0],
  [{ "label!": ["x"] }, "", 1],
  [{ type: ["source.local"] }, "", 0],
  [{ id: ["ccc"] }, "", 1],
  [{}, "&reserved-space=7", 0],
  [{}, "&keep-storage=6", 1],
])("a prune with the filters %j%s removes %i records", async (filters, more, count) => {
  const url = `/build/prune?filters=${encodeURIComponent(JSON.stringify(filters))}${more}`;
  expect(Object((await served.call("POST", url)).json()).CachesDeleted).toHaveLength(count);
});

test("a session needs only the Upgrade header, and an unsupported protocol is named in the error", async () => {
  const head = (protocol: string) => `POST /session HTTP/1.0\r\nUpgrade: ${protocol}\r\n\r\n`;
  expect(await served.raw(head("foo"))).toContain("protocol foo not supported");
  const socket = connect(served.socketPath);
  socket.write(head("h2c"));
  const [answer] = await once(socket, "data");
  socket.destroy();
  expect(String(answer)).toContain("101 Switching Protocols");
});

test("a session begins after the empty chunked body that dockerode sends", async () => {
  const headers = "Host: x\r\nConnection: Upgrade\r\nUpgrade: h2c\r\nTransfer-Encoding: chunked";
  const socket = connect(served.socketPath);
  socket.write(`POST /session HTTP/1.1\r\n${headers}\r\n\r\n0\r\n\r\n`);
  const settings = Buffer.from("000000040000000000", "hex");
  const acknowledgment = Buffer.from("000000040100000000", "hex");
  let received = Buffer.alloc(0);
  for await (const chunk of socket) {
    if (received.length === 0) socket.write(settings);
    received = Buffer.concat([received, chunk]);
    if (received.includes(acknowledgment)) break;
  }
  expect(received.includes(acknowledgment)).toBe(true);
});
