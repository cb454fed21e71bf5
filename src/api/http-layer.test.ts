/** Checks that the API accepts the requests that dockerd's HTTP server accepts, as raw bytes. */
import { once } from "node:events";
import { connect } from "node:net";
import { afterEach, beforeEach, expect, test } from "vitest";
import { parseResponse, serve, type TestServer } from "./testing/serve.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

const json = "Content-Type: application/json";
const chunked = "Transfer-Encoding: chunked";
const upgrade = ["Connection: Upgrade", "Upgrade: tcp"];
const attach = "/v1.50/containers/69bb/attach?stream=1&stdin=1&stdout=1";
const framedHello = "\u0001\0\0\0\0\0\0\u0005hello";

function post(path: string, headers: readonly string[], body = "", method = "POST"): string {
  const length = headers.includes(chunked) ? [] : [`Content-Length: ${Buffer.byteLength(body)}`];
  return [`${method} ${path} HTTP/1.1`, "Host: x", ...headers, ...length, "", body].join("\r\n");
}

async function send(path: string, headers: readonly string[], body = "", method = "POST") {
  return parseResponse(
    await served.raw(post(path, [...headers, "Connection: close"], body, method)),
  );
}

/** Sends the request, then `input` and EOF after the response's head. Returns the head and the output. */
async function converse(request: string, input: string): Promise<string[]> {
  const socket = connect({ path: served.socketPath, allowHalfOpen: true });
  let received = "";
  socket.on("data", (chunk) => {
    received += chunk.toString("latin1");
  });
  socket.once("data", () => socket.end(input)).write(request);
  await once(socket, "close");
  return received.split("\r\n\r\n");
}

test.each(["APPLICATION_X_TAR", "", "application/x-tar; charset", "/", "application/json"])(
  "a route that reads no JSON ignores the content type %j",
  async (type) => {
    const headers = [`Content-Type: ${type}`];
    const copied = await send("/containers/69bb/archive?path=/", headers, "tar", "PUT");
    const started = await send("/containers/69bb/start", headers);
    expect([copied.status, started.status]).toEqual([200, 204]);
  },
);

test("a route that reads JSON still checks the content type", async () => {
  const response = await send("/volumes/create", ["Content-Type: APPLICATION_JSON"], "{}");
  expect([response.status, response.text]).toEqual([
    400,
    expect.stringContaining("APPLICATION_JSON"),
  ]);
});

test("a route without a stream ignores an offer to upgrade, and reads the body", async () => {
  const headers = [json, "Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c"];
  expect(await send("/containers/69bb/exec", headers, '{"Cmd":["cat"]}')).toMatchObject({
    status: 201,
  });
});

test.each([
  "GET /_ping HTTP/1.0\n\n",
  "GET /v1.50/_ping HTTP/1.0\r\n\n",
  "GET /_ping HTTP/1.1\nHost: x\nConnection: close\n\n",
  "GET http://docker/v1.50/_ping HTTP/1.0\r\n\r\n",
  "GET //v1.50//_ping HTTP/1.0\r\n\r\n",
  "GET /_ping HTTP/1.1\r\nHost:\r\nConnection: close\r\n\r\n",
])("accepts %j", async (request) => {
  expect(parseResponse(await served.raw(request))).toMatchObject({ status: 200, text: "OK" });
});

test.each([
  ["?name=%C3%A9//a", [], ""],
  ["", ["Content-Type: application/x-www-form-urlencoded"], "name=é//a"],
  ["?name=other", ["Content-Type: application/x-www-form-urlencoded"], "name=%C3%A9//a"],
])("reads a parameter from %j with %j and the body %j", async (query, headers, body) => {
  await send(`/containers/69bb/rename${query}`, headers, body);
  expect(JSON.stringify(served.state.calls.at(-1))).toContain('"é//a"');
});

test.each([
  ["no upgrade", post(attach, []), "hello", 200],
  ["no upgrade and a library's options", post(attach, [json], '{"stdin":true}'), "hello", 200],
  ["an Upgrade header alone", post(attach, ["Upgrade: tcp"]), "hello", 101],
  ["an empty chunked body", post(attach, [...upgrade, chunked], "0\r\n\r\n"), "hello", 101],
  ["a chunked body that ends late", post(attach, [...upgrade, chunked]), "0\r\n\r\nhello", 101],
  ["a chunked body that never comes", post(attach, [...upgrade, chunked]), "hello", 101],
])("an attach with %s takes over the connection", async (_, request, input, status) => {
  const [head = "", output] = await converse(request, input);
  expect([head.slice(0, 12), /chunked/.test(head), output]).toEqual([
    `HTTP/1.1 ${status}`,
    false,
    framedHello,
  ]);
});

test.each([
  ["no upgrade", [json], "{}", 200],
  ["no upgrade and chunked JSON", [json, chunked], "1\r\n{\r\n1\r\n}\r\n0\r\n\r\n", 200],
  ["an upgrade and chunked JSON", [...upgrade, json, chunked], "2\r\n{}\r\n0\r\n\r\n", 101],
])("an exec with %s takes over the connection", async (_, headers, body, status) => {
  const exec = { Cmd: ["cat"], AttachStdin: true, AttachStdout: true };
  const { Id } = (await served.call("POST", "/containers/69bb/exec", exec)).json() as {
    Id: string;
  };
  const [head = "", output] = await converse(post(`/exec/${Id}/start`, headers, body), "hello");
  expect([head.slice(0, 12), output]).toEqual([`HTTP/1.1 ${status}`, framedHello]);
});

test.each(["x\r\n", "2\r\n{}}\r\n", "fffffff\r\n"])(
  "the chunked JSON %j is refused",
  async (body) => {
    const response = await served.raw(post(attach, [...upgrade, json, chunked], body));
    expect(response).toMatch(/^HTTP\/1\.1 400 /);
  },
);

test("a body that is not JSON is the input of an attach without an upgrade", async () => {
  const response = await send(attach, [chunked], "5\r\nhello\r\n0\r\n\r\n");
  expect(response).toMatchObject({ status: 200, text: framedHello });
});

test.each([
  ['{"Name":"data","Labels":{"a":null}}', { Name: "data", Labels: { a: "" } }],
  ['{"NAME":"data","labels":null,"driveropts":null}', { Name: "data", Labels: null }],
  ['{"Name":"data","name":null}', { Name: "data" }],
])("reads %s as Go does", async (body, volume) => {
  const response = await send("/volumes/create", [json], body);
  expect(response.json()).toMatchObject(volume);
});

test("a null in a list is the zero value", async () => {
  const body = '{"Cmd":["echo",null],"ConsoleSize":[null,null]}';
  expect((await send("/containers/69bb/exec", [json], body)).status).toBe(201);
  expect(JSON.stringify(served.state.calls.at(-1))).toContain('["echo",""]');
});

test.each([
  ["/containers/json", [json], "{"],
  ["/containers/json", [chunked], "0\r\n\r\n"],
  ["/containers/json", ["Expect:"], ""],
  ["/containers/json?limit=%2B1", [], ""],
  ["unix://docker/containers/json", [], ""],
])("accepts GET %s with %j and the body %j", async (path, headers, body) => {
  expect((await send(path, headers, body, "GET")).status).toBe(200);
});

test("an expectation that the server cannot meet is refused", async () => {
  expect((await send("/_ping", ["Expect: other"], "", "GET")).status).toBe(417);
});

test.each([
  ["t", true],
  ["True", true],
  ["f", false],
  ["FALSE", false],
])("a parameter that dockerd reads with ParseBool takes %s as %s", async (text, isSet) => {
  const response = await send(`/services?status=${text}`, [], "", "GET");
  expect(response.text.includes("ServiceStatus")).toBe(isSet);
});
