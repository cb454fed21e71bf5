/** Tests that a real HAProxy keeps serving through reloads, also slow and refused ones. */
import { once } from "node:events";
import * as http from "node:http";
import * as http2 from "node:http2";
import bcrypt from "bcryptjs";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { WebSocket, WebSocketServer } from "ws";
import { addCounts, noTraffic } from "../../model/traffic.ts";
import { Workers } from "../adapters/workers.ts";
import { slotsMin, startTimeoutMs } from "../limits.ts";
import { LoopbackProxy } from "./loopback-proxy.ts";

export function testReloads(program: string): void {
  const proxy = new LoopbackProxy(program);
  beforeAll(async () => {
    await proxy.start();
    await proxy.serve("root", "a.test");
  });
  afterAll(() => proxy.stop());

  const apply = async () => expect(await proxy.apply()).toBeNull();
  const body = async (...args: Parameters<typeof proxy.get>) => (await proxy.get(...args)).body;

  test("each request is counted once, also if it is abandoned or outlasts a reload", async () => {
    const server = http.createServer();
    await proxy.serve("slow", "slow.test", {}, server);
    const client = http2.connect(`http://127.0.0.1:${proxy.httpPort}`);
    onTestFinished(() => client.destroy());
    const begin = async () => {
      const stream = client.request({ ":authority": "slow.test" }).resume();
      const [, response] = (await once(server, "request")) as [unknown, http.ServerResponse];
      return { stream, response };
    };
    let counts = noTraffic;
    const count = async () => {
      for (const item of await proxy.haproxy.readTraffic()) counts = addCounts(counts, item.counts);
      // Some versions give such a request the status 400.
      return [counts.statuses[1], (counts.abandoned ?? 0) + (counts.statuses[3] ?? 0)];
    };
    const [first, second] = [await begin(), await begin()];
    expect(await count()).toEqual([0, 0]);
    first.stream.close(http2.constants.NGHTTP2_CANCEL);
    await expect.poll(count).toEqual([0, 1]);
    proxy.settings = { ...proxy.settings, trustedProxies: ["192.0.2.0/24"] };
    await apply();
    expect(await count()).toEqual([0, 1]);
    second.response.end();
    await once(second.stream, "close");
    client.close();
    const countWorkers = async () => {
      await count();
      return (await new Workers(proxy.directory).listProcesses())?.workers.length;
    };
    await expect.poll(countWorkers, { timeout: 5_000 }).toBe(1);
    expect(await count()).toEqual([1, 1]);
  });

  test("a reload keeps connections, which then follow later changes", async () => {
    const server = http.createServer((_request, response) => response.end("old"));
    new WebSocketServer({ server }).on("connection", (peer) =>
      peer.on("message", (data) => peer.send(data)),
    );
    const echo = http.createServer();
    new WebSocketServer({ server: echo });
    proxy.route("echo", "echo.test");
    await proxy.addTask("echo", "echo", { server: echo });
    proxy.route("chat", "chat.test");
    await proxy.addTask("chat", "old", { server });
    await apply();
    const socket = new WebSocket(`ws://127.0.0.1:${proxy.httpPort}`, {
      headers: { host: "chat.test" },
    });
    await once(socket, "open");
    const agent = new http.Agent({ keepAlive: true });
    const upgrading = new http.Agent({ keepAlive: true });
    const localAddress = "127.0.0.77";
    expect(await body("chat.test", { agent, localAddress })).toBe("old");
    expect(await body("chat.test", { agent: upgrading })).toBe("old");
    const before = await proxy.countReloads();
    for (let index = 0; index < slotsMin; index++) proxy.route(`many${index}`, `many${index}.test`);
    await apply();
    expect(await proxy.countReloads()).toBe(Number(before) + 1);
    expect((await proxy.haproxy.countRequests()).get("chat")?.open).toBe(1);
    proxy.replaceDaemon();
    proxy.peers.delete("old");
    await proxy.addTask("chat", "new");
    await apply();
    expect(await proxy.countReloads()).toBe(Number(before) + 1);
    const last = await proxy.get("chat.test", { agent, localAddress });
    expect(last).toMatchObject({ body: "new", headers: { connection: "close" } });
    expect(last.headers["x-seen"]).toContain(`"x-forwarded-for":"${localAddress}"`);
    const late = new WebSocket(`ws://127.0.0.1:${proxy.httpPort}`, {
      headers: { host: "echo.test" },
      agent: upgrading,
    });
    await once(late, "open");
    late.close();
    socket.send("still open");
    expect(String((await once(socket, "message"))[0])).toBe("still open");
    socket.close();
  });

  test("the proxy of an earlier release is taken over, and is not taken to hang meanwhile", async () => {
    const earlier = new LoopbackProxy(program);
    await earlier.start(true);
    onTestFinished(() => earlier.stop());
    await expect.poll(() => earlier.get("a.test")).toMatchObject({ status: 404 });
    await earlier.countReloads();
    earlier.replaceDaemon();
    const resume = await earlier.holdReloads();
    // The code `unavailable` would make the daemon replace the proxy.
    expect([null, "internal"]).toContain(await earlier.applyOnce().catch(({ code }) => code));
    await resume();
    await earlier.countReloads();
    await earlier.serve("root", "a.test");
    expect([(await earlier.get("a.test")).body, await earlier.countReloads()]).toEqual(["root", 1]);
  });

  test("a worker that has exited is no reason to wait", async () => {
    await proxy.countReloads();
    const gone = { pid: 1, socket: null };
    expect(await new Workers(proxy.directory).send(gone, "show table traffic")).toContain(
      "Can't find the target PID",
    );
  });

  test("a reload waits while the node has no free process IDs", async () => {
    proxy.freeProcessIds = 0;
    proxy.settings = { ...proxy.settings, trustedProxies: ["198.51.100.0/24"] };
    expect(await proxy.apply()).toContain("keeps its last configuration until");
    expect(await body("a.test")).toBe("root");
    proxy.freeProcessIds = 1_000;
    expect(await proxy.apply()).toBeNull();
  });

  test("a new daemon reads the responses since the last reading of the previous one", async () => {
    await body("a.test");
    await proxy.haproxy.readTraffic();
    await body("a.test");
    proxy.replaceDaemon();
    expect(await proxy.haproxy.readTraffic()).toMatchObject([
      { route: "a.test", counts: { statuses: [0, 1, 0, 0, 0] } },
    ]);
  });

  test("after a configuration that HAProxy refuses, the last worker follows the routes", async () => {
    const refusal = "HAProxy refused its new configuration, and keeps the last one";
    for (const subnet of ["not/valid", "neither/valid"]) {
      proxy.settings = { ...proxy.settings, trustedProxies: [subnet] };
      expect(await proxy.apply()).toBe(refusal);
    }
    proxy.replaceDaemon();
    proxy.route("late", "late.test");
    await proxy.addTask("late", "late");
    expect(await proxy.apply()).toBe(refusal);
    expect([await body("a.test"), await body("late.test")]).toEqual(["root", "late"]);
    expect(await proxy.haproxy.readTraffic()).toContainEqual(
      expect.objectContaining({ route: "late.test" }),
    );
    proxy.settings = { ...proxy.settings, trustedProxies: [] };
    await apply();
  });

  test("while a reload is slow, the last worker follows the tasks, also for a new daemon", async () => {
    const signIn = { auth: "ann:secret" };
    const passwords = [{ user: "ann", hash: bcrypt.hashSync("secret", 4) }];
    const resume = await proxy.holdReloads();
    proxy.route("admin", "admin.test", { passwords });
    await proxy.addTask("admin", "admin");
    expect([await proxy.applyOnce(), proxy.haproxy.isReloading]).toEqual([null, true]);
    proxy.skippedMs += startTimeoutMs + 1;
    expect(await proxy.applyOnce()).toContain("has not loaded its new configuration within 30 s");
    for (const [before, task] of [
      ["root", "second"],
      ["second", "third"],
    ] as const) {
      proxy.peers.delete(before);
      await proxy.addTask("root", task);
      await proxy.applyOnce();
      expect([await body("a.test"), proxy.haproxy.isReloading]).toEqual([task, true]);
      expect(await proxy.get("admin.test", signIn)).toMatchObject({
        status: 503,
        headers: { "retry-after": "5" },
      });
      await proxy.haproxy.countRequests();
      proxy.replaceDaemon();
    }
    await resume();
    await apply();
    expect([await body("a.test"), await body("admin.test", signIn)]).toEqual(["third", "admin"]);
  });
}
