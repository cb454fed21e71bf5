/** Checks that only the daemon's own Unix socket accepts lines without a carriage return. */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import type { Server } from "node:http";
import net, { type AddressInfo, connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setImmediate } from "node:timers/promises";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { ConnectionLimit } from "../io/connections/connection-limit.ts";
import { silentLog } from "../lib/log.ts";
import { openListener } from "./listen.ts";

const directory = mkdtempSync(join(tmpdir(), "shoal-line-feeds-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const unixSocket = { path: join(directory, "api.sock"), mode: 0o600 };
const requests = ["GET /_ping HTTP/1.0\n\n", "GET /_ping HTTP/1.0\r\nHost: x\n\n"];

/** The handles stay referenced, because collecting one would close its descriptor a second time. */
const handles: { fd: number }[] = [];

/** Returns the descriptor of a bound socket, as systemd passes it. A port of -1 selects a Unix socket. */
function inherit(address: string, port: number): { fd: number } {
  const bind = Reflect.get(net, "_createServerHandle");
  const handle = bind(address, port, port === -1 ? -1 : 4);
  handles.push(handle);
  return { fd: handle.fd };
}

async function listen(endpoint: Parameters<typeof openListener>[0], parser?: "lenient") {
  const prepare = (server: Server) => {
    server.on("request", (_, response) => response.end("OK"));
    // As in the daemon, the limit wraps the server's listeners for connections.
    new ConnectionLimit({ name: "the test", share: 1, max: 10 }, silentLog).guardHttp(server);
  };
  const server = await openListener(endpoint, prepare, silentLog, parser);
  onTestFinished(() => server.close().closeAllConnections());
  return server;
}

const readStatus = async (socket: Socket) => Number((await text(socket)).split(" ")[1]);
const send = (socket: Socket, request: string) => {
  socket.write(request);
  return readStatus(socket);
};

test.for(requests)("the daemon's Unix socket answers %j, also in pieces", async (request) => {
  await listen(unixSocket, "lenient");
  expect(await send(connect(unixSocket.path), request)).toBe(200);
  const socket = connect(unixSocket.path);
  const status = readStatus(socket);
  for (const character of request) {
    socket.write(character);
    await setImmediate();
  }
  expect(await status).toBe(200);
});

test.for(requests)("a Unix socket from systemd answers %j", async (request) => {
  const path = join(directory, `inherited-${handles.length}.sock`);
  await listen(inherit(path, -1), "lenient");
  expect(await send(connect(path), request)).toBe(200);
});

test.for(requests)("TCP ports, also those from systemd, refuse %j", async (request) => {
  for (const endpoint of [{ host: "127.0.0.1", port: 0, tls: null }, inherit("127.0.0.1", 0)]) {
    const { port } = (await listen(endpoint, "lenient")).address() as AddressInfo;
    expect(await send(connect(port, "127.0.0.1"), request)).toBe(400);
  }
});

test.for(requests)("a socket with the defaults, as tasks get it, refuses %j", async (request) => {
  await listen(unixSocket);
  expect(await send(connect(unixSocket.path), request)).toBe(400);
});

test("a first line without an end is refused at the limit for headers", async () => {
  await listen(unixSocket, "lenient");
  expect(await send(connect(unixSocket.path), `GET /${"a".repeat(65_600)}`)).toBe(431);
});

test("a connection that has sent nothing does not keep the server from closing", async () => {
  const server = await listen(unixSocket, "lenient");
  const socket = connect(unixSocket.path);
  await once(server, "connection");
  server.close().closeAllConnections();
  const [received] = await Promise.all([text(socket), once(server, "close")]);
  expect(received).toBe("");
});
