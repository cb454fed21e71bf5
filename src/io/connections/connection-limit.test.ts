/**
 * Tests that a listener stays below its cap and that idle connections cannot lock clients out,
 * using a real HTTP server on loopback with a cap of 20.
 */
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import { ConnectionLimit, listenerCaps } from "./connection-limit.ts";

const cap = 20;

async function serve(idleMs = 60_000) {
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (_: object, message: string) => void warnings.push(message) };
  const server = createServer((request, response) => {
    if (request.url === "/stream") response.write("open");
    else response.end("done");
  });
  const options = { idleMs, openFilesMax: () => 2 * cap };
  new ConnectionLimit({ name: "the test", share: 0.5, max: 100 }, log, options).guardHttp(server);
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  const open = async (localAddress = "127.0.0.1") => {
    const accepted = once(server, "connection");
    const socket = connect({ port, host: "127.0.0.1", localAddress }).on("error", () => {});
    let text = "";
    socket.on("data", (data) => {
      text += String(data);
    });
    const closed = new Promise<string>((resolve) => socket.once("close", () => resolve(text)));
    await accepted;
    const get = async (path: string) => {
      socket.write(`GET ${path} HTTP/1.1\r\nHost: test\r\n\r\n`);
      return String((await once(socket, "data"))[0]);
    };
    return { socket, closed, get };
  };
  return { open, warnings };
}

test("a flood of idle connections evicts its own oldest ones, and is logged once", async () => {
  const { open, warnings } = await serve();
  const slow = await open("127.0.0.2");
  const oldest = await open();
  for (let count = 0; count < 5 * cap; count++) await open();
  expect(await oldest.closed).toContain("the test has reached its limit of 20 connections");
  expect(await (await open("127.0.0.3")).get("/")).toContain("200 OK");
  expect(await slow.get("/")).toContain("200 OK");
  expect(warnings).toEqual([expect.stringContaining("the test has reached its connection limit")]);
});

test("connections in use are kept, and a new one is refused with an error that states the limit", async () => {
  const { open } = await serve();
  const streams = [];
  for (let count = 0; count < cap; count++) {
    const stream = await open();
    await stream.get("/stream");
    streams.push(stream);
  }
  expect(await (await open()).closed).toMatch(/^HTTP\/1.1 503 .*limit of 20 connections/s);
  expect(streams.filter(({ socket }) => socket.destroyed)).toEqual([]);
});

test("a connection is closed when it stays idle, but not during a request", async () => {
  const { open } = await serve(300);
  const stream = await open();
  await stream.get("/stream");
  const answered = await open();
  await answered.get("/");
  const silent = await open();
  await Promise.all([answered.closed, silent.closed]);
  expect(stream.socket.destroyed).toBe(false);
});

test("the caps leave a quarter of the file descriptors free, and 5,000 nodes fit into a limit of 16,384", () => {
  const shares = Object.values(listenerCaps).map(({ share }) => share);
  expect(shares.reduce((sum, share) => sum + share)).toBeCloseTo(0.75);
  const { share, max } = listenerCaps.cluster;
  expect(Math.min(max, share * 16_384)).toBeGreaterThan(6_000);
});
