/** Table-driven tests that container operations reach the backend and respond as Docker does. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { jsonBodyBytesMax } from "../limits.ts";
import { serve, type TestServer } from "../testing/serve.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

const ended = "a".repeat(64);
const requests = [
  [
    "POST",
    "/containers/69bb/stop?t=3&signal=INT",
    204,
    "stop",
    { signal: "INT", timeoutSeconds: 3 },
  ],
  ["POST", `/containers/${ended}/stop`, 304, "stop", { signal: null, timeoutSeconds: null }],
  ["POST", "/containers/69bb/start", 204, "start", undefined],
  ["POST", "/containers/69bb/kill?signal=9", 204, "kill", "9"],
  ["POST", "/containers/69bb/rename?name=x", 204, "rename", "x"],
  ["POST", "/containers/69bb/resize?h=2&w=3", 200, "resize", { rows: 2, columns: 3 }],
  ["DELETE", "/containers/69bb?force=1&v=1", 204, "remove", { force: true, volumes: true }],
] as const;
test.each(requests)("%s %s: %i", async (method, path, status, name, value) => {
  expect((await served.call(method, path)).status).toBe(status);
  expect(served.state.calls.at(-1)).toMatchObject({ name: `containers.${name}`, value: { value } });
});

test.each(["web%2Fdb", "web/db"])("docker rm --link %s", async (path) => {
  expect((await served.call("DELETE", `/containers/${path}?link=1`)).status).toBe(204);
  expect(served.state.calls.at(-1)).toEqual({
    name: "containers.unlink",
    value: { id: "web/db", value: undefined },
  });
});

const refused = [
  ["/containers/69bb/stop?t=x", 'strconv.Atoi: parsing "x": invalid syntax'],
  ["/containers/69bb/resize?h=1&w=", 'invalid resize width "": invalid syntax'],
  ["/containers/69bb/wait?condition=x", 'invalid condition: "x"'],
  ["/containers/69bb/attach?detachKeys=ctrl-A,a", "Invalid detach keys (ctrl-A,a) provided"],
] as const;
test.each(refused)("rejects POST %s", async (path, message) => {
  expect(await served.call("POST", path)).toMatchObject({
    status: 400,
    text: `${JSON.stringify({ message, code: "invalid" })}\n`,
  });
});

test("wait returns the exit code, and update returns no warnings", async () => {
  expect((await served.call("POST", "/containers/69bb/wait")).json()).toEqual({ StatusCode: 5 });
  const body = { Memory: 2 ** 26, PidsLimit: 2, RestartPolicy: { Name: "" } };
  const answer = await served.call("POST", "/containers/69bb/update", body);
  expect(answer.json()).toEqual({ Warnings: null });
  const value = { memoryBytes: 2 ** 26, pids: 2, nanoCpus: null, cpus: null };
  expect(served.state.calls.at(-1)).toMatchObject({ value: { value } });
  const policy = (Name: string) =>
    served.call("POST", "/v1.50/containers/69bb/update", { RestartPolicy: { Name } });
  expect((await policy("always")).status).toBe(200);
  expect(served.state.calls.at(-1)).toMatchObject({
    name: "containers.update",
    value: { value: { memoryBytes: null, restart: { name: "always", maximumRetryCount: 0 } } },
  });
  expect((await policy("sometimes")).status).toBe(400);
});

test.each([
  [{ Memory: 1 << 20 }, "Minimum memory limit allowed is 6MB"],
  [{ NanoCpus: 3e9 }, "range of CPUs is from 0.01 to 2.00, as there are only 2 CPUs available"],
  [{ CpusetCpus: "7" }, "Requested CPUs are not available - requested 7, available: 0-1"],
])("an update with %j is rejected with the same error as a create", async (body, message) => {
  const answer = await served.call("POST", "/containers/69bb/update", body);
  expect(answer).toMatchObject({
    status: 400,
    text: `${JSON.stringify({ message, code: "invalid" })}\n`,
  });
});

test("a WebSocket attach without an upgrade first reports a missing container", async () => {
  expect((await served.call("GET", "/containers/missing/attach/ws")).status).toBe(404);
  expect((await served.call("GET", "/containers/69bb/attach/ws")).status).toBe(400);
});

test("only a client that can replace the container-wide MAC address is warned about it", async () => {
  const body = { Image: "busybox", MacAddress: "12:34:56:78:9a:bc" };
  const create = async (version: string) =>
    (await served.call("POST", `/v${version}/containers/create`, body)).text;
  expect(await create("1.41")).toMatch(/"Warnings":\[\]/);
  expect(await create("1.44")).toContain("MacAddress field is now deprecated");
});

test("a create request that is too long names a range of ports as the likely cause", async () => {
  // The server closes the connection at the limit, so the body exceeds it by only a few bytes.
  const body = { Image: "x".repeat(jsonBodyBytesMax) };
  expect(await served.call("POST", "/containers/create", body)).toMatchObject({
    status: 400,
    text: expect.stringMatching(/"the request body is longer .* published ports/),
  });
});
