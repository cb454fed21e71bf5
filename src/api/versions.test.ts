import { afterAll, beforeAll, expect, test } from "vitest";
import { containerForVersion } from "./convert/versioned.ts";
import { serve, type TestServer } from "./testing/serve.ts";

let served: TestServer;
beforeAll(async () => {
  served = await serve();
  const event = { scope: "local", attributes: {}, timeNs: 1n, actorId: "1" } as const;
  served.state.events.push({ ...event, type: "image", action: "create" });
});
afterAll(() => served.close());

async function fieldOf(url: string, path: string): Promise<unknown> {
  const answer = await served.call("GET", url);
  expect(answer.status).toBe(200);
  const lastLine: unknown = JSON.parse(answer.text.trim().split("\n").at(-1) || "{}");
  return path.split(".").reduce((value, name) => Object(value)[name], lastLine);
}

test.each([
  ["/containers/69bb/json", "NetworkSettings.IPAddress"],
  ["/containers/69bb/json", "Config.OnBuild"],
  ["/images/busybox/json", "DockerVersion"],
  ["/images/busybox/json", "Config.User"],
  ["/images/json", "0.VirtualSize"],
  ["/events?until=1", "status"],
])("in %s, API 1.52 removes the field %s, but an unversioned path keeps it", async (url, path) => {
  expect(await fieldOf(`/v1.51${url}`, path)).toBeDefined();
  expect(await fieldOf(`/v1.52${url}`, path)).toBeUndefined();
  expect(await fieldOf(url, path)).toBeDefined();
});

test.each([
  ["1.45", "1.46", "/events?until=1&filters=%7B%22type%22:[%22image%22]%7D", "Action"],
  ["1.48", "1.49", "/info", "FirewallBackend"],
  ["1.50", "1.49", "/info", "BridgeNfIptables"],
  ["1.51", "1.52", "/containers/json?all=1", "0.Health.Status"],
  ["1.51", "1.52", "/containers/69bb/stats?stream=0&one-shot=1", "os_type"],
  ["1.51", "1.52", "/system/df", "ImageUsage.TotalCount"],
  ["1.51", "1.52", "/system/df?verbose=1", "ContainerUsage.Items.0.Id"],
  ["1.52", "1.51", "/system/df?verbose=1", "Images"],
])("between API %s and API %s, %s gains the field %s", async (lacks, has, url, path) => {
  expect(await fieldOf(`/v${lacks}${url}`, path)).toBeUndefined();
  expect(await fieldOf(`/v${has}${url}`, path)).toBeDefined();
});

test("the image list counts containers from API 1.51", async () => {
  expect(await fieldOf("/v1.50/images/json", "0.Containers")).toBe(-1);
  expect(await fieldOf("/v1.51/images/json", "0.Containers")).toBeGreaterThanOrEqual(0);
});

test.each([
  ["1.51", "*/*", "application/json", "{"],
  ["1.52", "*/*", "application/x-ndjson", "{"],
  ["1.52", "text/html, application/json-seq", "application/json-seq", "\x1e{"],
])("events of API %s with Accept: %s are %s", async (version, accept, type, start) => {
  const head = `GET /v${version}/events?until=1 HTTP/1.0\r\nAccept: ${accept}\r\n\r\n`;
  const answer = await served.raw(head);
  expect(answer).toContain(`content-type: ${type}\r\n`);
  expect(answer).toContain(`\r\n\r\n${start}`);
});

test("API 1.52 rejects a container-wide MAC address", async () => {
  const body = { Image: "busybox", MacAddress: "02:42:ac:11:00:09" };
  expect((await served.call("POST", "/v1.51/containers/create", body)).status).toBe(201);
  expect((await served.call("POST", "/v1.52/containers/create", body)).status).toBe(400);
});

test.each([
  ["created", ["api"]],
  ["running", ["api", "0123456789ab", "box"]],
  ["exited", ["api", "0123456789ab", "box"]],
])("before API 1.45, a %s container has the aliases %j", (Status, Aliases) => {
  const inspected = {
    Id: "0123456789abcdef",
    State: { Status },
    Config: { Hostname: "box" },
    NetworkSettings: { Networks: { front: { Aliases: ["api"] } } },
  };
  expect(
    containerForVersion(inspected, { supports: () => false, expectsFieldsRemovedIn: () => true }),
  ).toMatchObject({
    NetworkSettings: { Networks: { front: { Aliases } } },
  });
});
