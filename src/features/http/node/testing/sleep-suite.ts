/** Tests which clients keep a service awake and wake it, with a real HAProxy. */
import { once } from "node:events";
import * as http from "node:http";
import * as net from "node:net";
import * as tls from "node:tls";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { WebSocket, WebSocketServer } from "ws";
import { addCounts, countErrors, countRequests, noTraffic } from "../../model/traffic.ts";
import { createDefaultCertificate } from "../adapters/default-certificate.ts";
import type { Sleeper } from "../sleepers.ts";
import { withRules } from "./echo.ts";
import { LoopbackProxy } from "./loopback-proxy.ts";

const ignoring = {
  ignore: ["127.0.3.0/24", "2001:db8::/32"],
  ignoredRequests: { paths: ["/robots.txt"], agents: ["uptime", "bot", "a.b"] },
};
const monitor = { localAddress: "127.0.3.7" };
const relayed = (client: string) => ({
  localAddress: "127.0.2.1",
  headers: { "x-forwarded-for": client },
});
const agent = (text: string) => ({ headers: { "user-agent": text } });

export function testSleep(program: string): void {
  const proxy = new LoopbackProxy(program);
  const task = http.createServer((_, response) => response.end("task"));
  new WebSocketServer({ server: task });
  /** Stands for the virtual IP, at which a client waits until the test answers. */
  const hold = http.createServer();
  let holdAddress = "";
  beforeAll(async () => {
    proxy.settings = { ...proxy.settings, trustedProxies: ["127.0.2.1/32"] };
    await proxy.start();
    await proxy.addTask("hold", "hold", { server: hold });
    holdAddress = proxy.peers.get("hold")?.address ?? "";
    await proxy.serve("wiki", "wiki.test", {}, task);
  }, 30_000);
  afterAll(() => proxy.stop());

  async function enter(phase: Sleeper["phase"], id = "wiki", address = holdAddress) {
    proxy.sleepers.set(id, { ...ignoring, phase, address });
    expect(await proxy.apply()).toBeNull();
    await proxy.haproxy.countVisits();
  }
  const visits = async (id = "wiki") => (await proxy.haproxy.countVisits())?.get(id);
  const nextHeld = async () => (await once(hold, "request"))[1] as http.ServerResponse;
  const idle = (id = "wiki") => expect.poll(() => visits(id)).toBeUndefined();

  test.each<[string, http.RequestOptions, boolean]>([
    ["/", monitor, true],
    ["/", relayed("127.0.3.7"), true],
    ["/", relayed("2001:db8::1"), true],
    ["/robots.txt?a", {}, true],
    ["/robots.txt/a", {}, true],
    ["/", agent("Uptime-Kuma/1"), true],
    ["/", agent("Mozilla/5.0 (compatible; GoogleBot/2.1, like Gecko)"), true],
    ["/", agent("a.b"), true],
    ["/", relayed("2001:db9::1"), false],
    ["/", { headers: { "x-forwarded-for": "127.0.3.7", "x-shoal-hop": "||||||1" } }, false],
    ["/robots.txt2", {}, false],
    ["/", agent("axb ot time up,up;up;up"), false],
  ])("a service that is awake serves %s for %j, and ignores it: %s", async (path, options, is) => {
    await enter("awake");
    expect((await proxy.get(`wiki.test${path}`, options)).body).toBe("task");
    expect((await visits())?.opened).toBe(is ? undefined : 1);
    await idle();
  });

  test("during an attempt to sleep, ignored requests are served and the others wait", async () => {
    await enter("closing");
    expect((await proxy.get("wiki.test", monitor)).body).toBe("task");
    const reply = proxy.get("wiki.test", relayed("2001:db9::5"));
    const held = await nextHeld();
    expect(await visits()).toEqual({ open: 1, opened: 1 });
    expect(await proxy.haproxy.findVisitor("wiki")).toBe("2001:db9::5");
    held.end("woken");
    expect((await reply).body).toBe("woken");
    await expect.poll(() => proxy.haproxy.findVisitor("wiki")).toBeNull();
  });

  test("a sleeping service refuses ignored requests, which are not its errors", async () => {
    await enter("asleep");
    await proxy.haproxy.readTraffic();
    expect(await proxy.get("wiki.test/robots.txt")).toMatchObject({
      status: 503,
      headers: { "retry-after": "300" },
      body: expect.stringContaining("is asleep"),
    });
    await idle();
    const traffic = await proxy.haproxy.readTraffic();
    const counts = traffic.reduce((sum, item) => addCounts(sum, item.counts), noTraffic);
    expect([countRequests(counts), counts.asleep, countErrors(counts)]).toEqual([1, 1, 0]);
  });

  test("after its wait, a client learns that the service is starting, or gets its page", async () => {
    proxy.route("paged", "paged.test", withRules({ "unavailable-page": "<p>Soon</p>" }));
    for (const id of ["wiki", "paged"]) await enter("asleep", id, "127.0.4.1");
    const replies = await Promise.all([proxy.get("wiki.test"), proxy.get("paged.test")]);
    expect(replies).toMatchObject([
      { status: 503, headers: { "retry-after": "10" }, body: expect.stringContaining("starting") },
      { status: 503, headers: { "retry-after": "5" }, body: "<p>Soon</p>" },
    ]);
  });

  test("forward authentication wakes its service, also for a client that it ignores", async () => {
    const port = proxy.services.get("wiki")?.ports[0];
    const rules = withRules({ "forward-auth": `wiki:${port}/verify` });
    await proxy.serve("app", "app.test", { ...rules, authServiceId: "wiki" });
    await enter("asleep");
    const reply = proxy.get("app.test", monitor);
    const held = await nextHeld();
    expect([await visits(), await proxy.haproxy.findVisitor("wiki")]).toEqual([
      { open: 1, opened: 1 },
      monitor.localAddress,
    ]);
    held.end();
    expect((await reply).body).toBe("app");
  });

  test("a WebSocket counts, also if it is older than the labels and than a reload", async () => {
    proxy.sleepers.clear();
    await proxy.apply();
    const socket = new WebSocket(`ws://127.0.0.1:${proxy.httpPort}`, {
      headers: { host: "wiki.test" },
    });
    await once(socket, "open");
    proxy.settings = { ...proxy.settings, trustedProxies: [] };
    await enter("closing");
    await expect.poll(() => visits()).toEqual({ open: 1, opened: 0 });
    socket.close();
    await idle();
  });

  test("a TCP route counts connections, and refuses ignored ones during sleep", async () => {
    const port = proxy.services.get("wiki")?.ports[0] ?? 0;
    const target = { kind: "service", serviceId: "db", port, tcp: "tcp" } as const;
    const pem = await createDefaultCertificate(Date.now());
    proxy.route("db", "db.test", {}, { routes: [{ path: "", target }], pem });
    const server = net.createServer((socket) => socket.on("error", () => {}).write("db"));
    await proxy.addTask("db", "db", { server, scheme: "tcp" });
    const open = (localAddress: string) => {
      const socket = tls.connect({
        socket: net.connect({ host: "127.0.0.1", port: proxy.httpsPort, localAddress }),
        servername: "db.test",
        rejectUnauthorized: false,
      });
      onTestFinished(() => void socket.destroy());
      return new Promise((resolve) => {
        socket.on("error", () => {}).once("close", () => resolve("closed"));
        socket.once("data", (data) => resolve(String(data)));
      });
    };
    await enter("awake", "db");
    expect([await open(monitor.localAddress), await open("127.0.0.9")]).toEqual(["db", "db"]);
    await expect.poll(async () => (await visits("db"))?.open).toBe(1);
    await enter("asleep", "db");
    expect(await open(monitor.localAddress)).toBe("closed");
    void open("127.0.0.8");
    await once(hold, "connection");
    expect(await proxy.haproxy.findVisitor("db")).toBe("127.0.0.8");
  });
}
