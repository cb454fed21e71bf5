/** Tests that a call by HTTP/2 that stalls in a real HAProxy affects no other call, and is removed. */
import { once } from "node:events";
import * as http2 from "node:http2";
import { expect, onTestFinished, test } from "vitest";
import { Workers } from "../adapters/workers.ts";
import { LoopbackProxy } from "./loopback-proxy.ts";

/** More than all buffers between a client and a task can hold. */
const flood = Buffer.alloc(16_000_000);

export function testStalledCalls(program: string): void {
  async function serve(proxy: LoopbackProxy) {
    const task = http2.createServer({ maxSessionMemory: 1_000 });
    task.on("stream", (stream: http2.ServerHttp2Stream, headers) => {
      stream.on("error", () => {}).respond({ "content-type": "application/grpc" });
      stream.write(headers[":path"] === "/flood" ? flood : "reply");
      stream.resume().once("end", () => stream.end());
    });
    await proxy.start();
    onTestFinished(() => proxy.stop());
    await proxy.serve("grpc", "grpc.test", { timeoutMs: 600_000 }, task);
  }

  function call(proxy: LoopbackProxy, path: string, body: Buffer | string) {
    const client = http2.connect(`http://127.0.0.1:${proxy.httpPort}`, { maxSessionMemory: 1_000 });
    onTestFinished(() => client.destroy());
    const headers = { ":method": "POST", ":path": path, ":authority": "grpc.test" };
    const stream = client
      .on("error", () => {})
      .request({ ...headers, "content-type": "application/grpc" });
    return stream.on("error", () => {}).end(body);
  }

  test.each(["at run time", "by a reload"])(
    "clients that do not read delay no other call to a task that was added %s",
    async (moment) => {
      const proxy = new LoopbackProxy(program);
      await serve(proxy);
      if (moment === "by a reload")
        proxy.settings = { ...proxy.settings, trustedProxies: ["192.0.2.0/24"] };
      await proxy.apply();
      // Each thread of the proxy has its own connections to the task.
      for (let index = 0; index < 4; index++) await once(call(proxy, "/flood", ""), "response");
      for (let index = 0; index < 20; index++) {
        expect(String(await call(proxy, "/", "").toArray())).toBe("reply");
      }
    },
  );

  test("a call in which both sides flood each other leaves no connection behind", async () => {
    const proxy = new LoopbackProxy(program);
    proxy.clientTimeoutDivisor = 300;
    await serve(proxy);
    const stream = call(proxy, "/flood", flood);
    const workers = new Workers(proxy.directory);
    const worker = await workers.findCurrent();
    const countStreams = async () =>
      (await workers.send(worker, "show sess")).match(/ fe=(web|hop) /g)?.length ?? 0;
    await new Promise((resolve) => stream.resume().once("close", resolve).once("data", resolve));
    await expect.poll(countStreams).toBe(0);
  });
}
