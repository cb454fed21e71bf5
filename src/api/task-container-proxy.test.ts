/**
 * Tests that requests for a task's container, including upgraded ones, are served by the node that
 * runs it. Two API servers are connected by a socket in place of the TLS connection between nodes.
 */
import { createServer, request, type Server } from "node:http";
import { type AddressInfo, connect, type Socket } from "node:net";
import { text as readText } from "node:stream/consumers";
import { afterEach, expect, test, vi } from "vitest";
import { acceptWebSocket } from "../io/connections/web-socket.ts";
import type { InstantMs } from "../lib/clock.ts";
import { silentLog } from "../lib/log.ts";
import { ApiRequest } from "./api-request.ts";
import { RequestEntry } from "./entry.ts";
import { nodeAnswerMsMax } from "./limits.ts";
import { createApiServer } from "./server.ts";
import { fakeBackend } from "./testing/fake-backend.ts";
import { aFakeState } from "./testing/fake-state.ts";

const servers: Server[] = [];
afterEach(() => {
  vi.useRealTimers();
  for (const server of servers.splice(0)) {
    server.closeAllConnections();
    server.close();
  }
});

async function listen(server: Server): Promise<number> {
  servers.push(server);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return (server.address() as AddressInfo).port;
}

/** Starts a node that forwards requests for `web.1` to `remote`, and returns its port. */
async function startForwardingNode(remote: Server): Promise<number> {
  const farPort = await listen(remote);
  const connectFar = () =>
    new Promise<Socket>((resolve) => {
      const socket = connect({ port: farPort, host: "127.0.0.1", allowHalfOpen: true }, () =>
        resolve(socket),
      );
    });
  const backend = fakeBackend(aFakeState());
  const find = async (reference: string) =>
    reference === "web.1"
      ? { containerId: "abc", node: { name: "far", connect: connectFar } }
      : null;
  const entry = new RequestEntry({
    clock: { now: () => 0 as InstantMs },
    routes: createApiServer({ backend, log: silentLog, acceptWebSocket }).routes,
    backend: {
      ...backend,
      taskContainers: { find, findNode: () => ({ name: "far", connect: connectFar }) },
    },
    dispatch: (_request, response) => response.end("here"),
    log: silentLog,
  });
  const front = createServer({ IncomingMessage: ApiRequest });
  entry.attach(front, () => ({ kind: "unix-socket" }));
  return await listen(front);
}

async function ask(port: number, method: string, path: string, body = ""): Promise<string> {
  return await new Promise((resolve, reject) => {
    const outgoing = request({ port, host: "127.0.0.1", method, path }, async (response) => {
      let text = `${response.statusCode} `;
      for await (const piece of response) text += String(piece);
      resolve(text);
    });
    outgoing.once("error", reject);
    outgoing.end(body);
  });
}

test("forwards requests to the container's node by ID, and later exec requests to the same node", async () => {
  const remote = createServer(async (incoming, response) => {
    let text = "";
    for await (const piece of incoming) text += String(piece);
    const isExec = incoming.url === "/containers/abc/exec";
    response.statusCode = isExec ? 201 : 200;
    response.end(isExec ? '{"Id":"e1"}' : `${incoming.method} ${incoming.url} ${text}`);
  });
  const port = await startForwardingNode(remote);
  expect(await ask(port, "PUT", "/containers/web.1/archive?path=/", "tar")).toBe(
    "200 PUT /containers/abc/archive?path=/ tar",
  );
  expect(await ask(port, "GET", "/v1.50/containers/web%2E1/logs?follow=1")).toBe(
    "200 GET /v1.50/containers/abc/logs?follow=1 ",
  );
  expect(await ask(port, "POST", "/containers/web.1/stop")).toBe("200 here");
  expect(await ask(port, "GET", "/containers/other/json")).toBe("200 here");
  expect(await ask(port, "POST", "/containers/web.1/exec", "{}")).toBe('201 {"Id":"e1"}');
  expect(await ask(port, "GET", "/exec/e1/json")).toBe("200 GET /exec/e1/json ");
  expect(await ask(port, "GET", "/exec/e2/json")).toBe("200 here");
});

test("streams in both directions, and closes both sides when the client disconnects", async () => {
  let gone: () => void = () => {};
  const ended = new Promise<void>((resolve) => {
    gone = resolve;
  });
  const remote = createServer();
  remote.on("upgrade", (_incoming, socket) => {
    socket.write("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n");
    socket.on("error", () => {});
    socket.on("close", gone);
    socket.pipe(socket);
  });
  const port = await startForwardingNode(remote);
  const headers = { connection: "Upgrade", upgrade: "tcp" };
  const path = "/containers/web.1/attach?stream=1";
  const socket = await new Promise<Socket>((resolve) => {
    const outgoing = request({ port, host: "127.0.0.1", method: "POST", path, headers });
    outgoing.once("upgrade", (_response, opened) => resolve(opened as Socket));
    outgoing.end();
  });
  socket.write("typed");
  expect(String(await new Promise((resolve) => socket.once("data", resolve)))).toBe("typed");
  socket.destroy();
  await ended;
});

test("a stream without an upgrade is forwarded as one, and the client receives status 200", async () => {
  const remote = createServer();
  remote.on("upgrade", (_incoming, socket, head) => {
    socket.write(`HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n${head}`);
    socket.pipe(socket);
  });
  const port = await startForwardingNode(remote);
  const socket = connect({ port, host: "127.0.0.1", allowHalfOpen: true });
  socket.end("POST /containers/web.1/attach?stream=1 HTTP/1.1\r\nHost: x\r\n\r\ntyped");
  expect(await readText(socket)).toBe(
    "HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\ntyped",
  );
});

test.for([
  ["GET", "images", "check its daemon"],
  ["POST", "containers/abc/stop", "the change may still take effect"],
] as const)("%s %s fails if the named node never answers", async ([method, path, advice]) => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const port = await startForwardingNode(
    createServer(() => vi.advanceTimersByTime(nodeAnswerMsMax)),
  );
  expect(await ask(port, method, `/shoal/v1/nodes/far/${path}`)).toBe(
    `503 {"message":"node far: no answer within 30 seconds; ${advice}","code":"unavailable"}\n`,
  );
});
