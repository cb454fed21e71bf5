/** Tests the client and the server of a gRPC library through a real HAProxy. */
import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import * as grpc from "@grpc/grpc-js";
import { afterAll, beforeAll, expect, test } from "vitest";
import { LoopbackProxy } from "./loopback-proxy.ts";

const [encode, decode] = [(text: string) => Buffer.from(text), (bytes: Buffer) => String(bytes)];
type Stream = grpc.ServerDuplexStream<string, string>;

export function testGrpc(program: string): void {
  const proxy = new LoopbackProxy(program);
  const server = new grpc.Server();
  const sockets = new Set<Socket>();
  let client: grpc.Client;
  /** Each test sets what the task does with a call. */
  let handle: (call: Stream) => void;

  beforeAll(async () => {
    server.register("/test.Echo/Chat", (call: Stream) => handle(call), encode, decode, "bidi");
    const injector = server.createConnectionInjector(grpc.ServerCredentials.createInsecure());
    const listener = createServer((socket) => {
      sockets.add(socket.once("close", () => sockets.delete(socket)));
      injector.injectConnection(socket);
    });
    await proxy.start();
    await proxy.serve("grpc", "grpc.test", { timeoutMs: 600_000 }, listener);
    const credentials = grpc.credentials.createSsl(null, null, null, { rejectUnauthorized: false });
    client = new grpc.Client(`127.0.0.1:${proxy.httpsPort}`, credentials, {
      "grpc.ssl_target_name_override": "grpc.test",
      "grpc.default_authority": "grpc.test",
      "grpc.enable_http_proxy": 0,
    });
  });
  afterAll(async () => {
    client.close();
    server.forceShutdown();
    await proxy.stop();
  });

  function open() {
    const call = client.makeBidiStreamRequest("/test.Echo/Chat", encode, decode);
    const status = new Promise<grpc.StatusObject>((resolve) => call.once("status", resolve));
    return { call: call.on("error", () => {}), status };
  }

  test("messages of any size stream in both directions, and trailers follow", async () => {
    const trailers = new grpc.Metadata();
    trailers.set("checksum", "7");
    handle = (call) =>
      call.on("data", (text) => call.write(text)).on("end", () => call.end(trailers));
    const { call, status } = open();
    for (const text of ["", "ping", "x".repeat(1_000_000)].map((body) => `>${body}`)) {
      call.write(text);
      expect((await once(call, "data"))[0] === text).toBe(true);
    }
    call.end().resume();
    expect((await status).metadata.get("checksum")).toEqual(["7"]);
  });

  test.each([
    ["at once", false, true],
    ["at once, while the client still sends", false, false],
    ["after a message", true, true],
    ["after a message, while the client still sends", true, false],
  ])("an error %s reaches the client", async (_, hasMessage, isEnded) => {
    handle = (call) =>
      call.once("data", () => {
        if (hasMessage) call.write("first");
        call.emit("error", { code: grpc.status.NOT_FOUND, details: "no such order" });
      });
    for (let round = 0; round < 20; round++) {
      const { call, status } = open();
      call.resume().write("ping");
      if (isEnded) call.end();
      expect(await status).toMatchObject({ code: grpc.status.NOT_FOUND, details: "no such order" });
    }
  });

  test.each([false, true])(
    "a cancellation reaches the task (after a message: %s)",
    async (hasMessage) => {
      const arrived = new Promise<Stream>((resolve) => {
        handle = resolve;
      });
      const { call } = open();
      call.end("ping");
      const served = await arrived;
      if (hasMessage) await Promise.all([once(call, "data"), served.write("first")]);
      call.cancel();
      await expect.poll(() => served.cancelled).toBe(true);
    },
  );

  test("a call whose response is lost is not repeated by the client", async () => {
    let count = 0;
    handle = (call) =>
      call.once("data", () => {
        count++;
        for (const socket of sockets) socket.destroy();
      });
    const { call, status } = open();
    call.resume().end("pay");
    expect(await status).toMatchObject({
      code: grpc.status.UNAVAILABLE,
      details: expect.stringContaining("502"),
    });
    expect(count).toBe(1);
  });
}
