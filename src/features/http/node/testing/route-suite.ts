/** Tests how a real HAProxy with Shoal's configuration routes, restricts and counts requests. */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import * as http from "node:http";
import * as http2 from "node:http2";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import * as tls from "node:tls";
import bcrypt from "bcryptjs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { WebSocketServer } from "ws";
import { healthPath } from "../../model/proxy.ts";
import { countErrors, countResponses } from "../../model/traffic.ts";
import { createDefaultCertificate } from "../adapters/default-certificate.ts";
import { configFile } from "../config.ts";
import { headersMax, wrongPasswordsMax } from "../limits.ts";
import { mapNames } from "../map-fields.ts";
import { LoopbackProxy } from "./loopback-proxy.ts";

export function testRoutes(program: string): void {
  const proxy = new LoopbackProxy(program);
  beforeAll(() => proxy.start(), 30_000);
  afterAll(() => proxy.stop());

  const apply = async () => expect(await proxy.apply()).toBeNull();
  const body = async (...args: Parameters<typeof proxy.get>) => (await proxy.get(...args)).body;
  const status = async (...args: Parameters<typeof proxy.get>) => (await proxy.get(...args)).status;
  const serve = async (
    id: string,
    ...route: Parameters<typeof proxy.route> extends [string, ...infer R] ? R : never
  ) => {
    proxy.route(id, ...route);
    await proxy.addTask(id, id);
    await apply();
  };
  const basic = (credentials: string) => ({
    headers: { authorization: `Basic ${Buffer.from(credentials).toString("base64")}` },
  });
  async function tally(count: number, ...args: Parameters<typeof proxy.get>) {
    const agent = new http.Agent({ keepAlive: true });
    const counts: Record<string, number> = {};
    for (let index = 0; index < count; index++) {
      const name = await body(args[0], { ...args[1], agent });
      counts[name] = (counts[name] ?? 0) + 1;
    }
    agent.destroy();
    return counts;
  }

  test("the configuration causes no warning", () => {
    // Only the tests run it as root.
    expect(proxy.output.match(/^\[(WARNING|ALERT)(?!.* started as (the )?root ).*/gm)).toBeNull();
  });

  test("the configuration itself names every map, so that a build without Lua has them", async () => {
    const config = await readFile(join(proxy.directory, configFile), "utf8");
    expect(mapNames.filter((name) => !config.includes(`(${name})`))).toEqual([]);
  });

  test("the longest path prefix of the most specific host wins, without a reload", async () => {
    await serve("deep", "a.test/api/v2");
    await serve("root", "a.test");
    await serve("api", "a.test/api");
    await serve("wild", "*.a.test");
    await serve("exact", "x.a.test/only");
    const targets = {
      "a.test": "root",
      "A.Test.:80/apiary": "root",
      "a.test/api": "api",
      "a.test/api?x=/v2": "api",
      "a.test/api/v2x": "api",
      "a.test/api/v2/x": "deep",
      "a.test//api/": "api",
      "a.test/%61pi/a+b%2Fc": "api",
      "y.a.test/50%": "wild",
      "y.a.test/x/../y": "wild",
      "y.a.test/api": "wild",
      "x.a.test/only": "exact",
    };
    for (const [target, task] of Object.entries(targets))
      expect(await body(target), target).toBe(task);
    for (const target of ["x.a.test", "z.y.a.test", "b.test", "a.test.evil.test"]) {
      expect(await status(target), target).toBe(404);
    }
    expect(await proxy.countReloads()).toBe(0);
  });

  test.each([
    "/x/../api",
    "/%2e/api",
    "/%61pi/50%",
    "/%61pi/%5",
    "/api/%zz",
    "/%61pi/%5z",
    "/api%00",
  ])("the path %s, which tasks can read as another route's, is refused", async (path) =>
    expect(await status(`a.test${path}`)).toBe(400),
  );

  test("a query is not decoded, and a path only once", async () => {
    expect([await body("a.test/api?q=50%"), await body("a.test/api/50%25")]).toEqual([
      "api",
      "api",
    ]);
  });

  test.each(["_", ".", "~", "'", "#", "$"])(
    "a reserved header with %s in place of a hyphen is removed",
    async (mark) => {
      const names = [
        "X?Forwarded?User",
        "x-forwarded?for",
        "X?Forwarded-Proto",
        "X?Real?IP",
        "X-Real?Ip",
      ];
      const kept = { [`api${mark}key`]: "1", [`x${mark}forwardedness`]: "2" };
      for (const name of names) {
        const headers = {
          ...kept,
          [name.replaceAll("?", mark)]: "forged",
          "x-shoal-hop": "forged",
        };
        const seen = String((await proxy.get("a.test", { headers })).headers["x-seen"]);
        expect(seen, name).not.toContain("forged");
        expect(JSON.parse(seen)).toMatchObject({ ...kept, "x-real-ip": "127.0.0.1" });
      }
    },
  );

  test("a client cannot forge its address, and a trusted proxy can name it", async () => {
    const headers = {
      "x-forwarded-for": "192.0.2.1, 192.0.2.2",
      "x-forwarded-proto": "https",
      "x-forwarded-prefix": "/x",
      forwarded: "for=192.0.2.1",
    };
    const seen = async (localAddress: string) =>
      JSON.parse(String((await proxy.get("a.test", { headers, localAddress })).headers["x-seen"]));
    proxy.settings = { ...proxy.settings, trustedProxies: ["127.0.2.0/24", "fd00::/8"] };
    await apply();
    expect(await seen("127.0.0.9")).toEqual({
      host: "a.test",
      "x-forwarded-for": "127.0.0.9",
      "x-real-ip": "127.0.0.9",
      "x-forwarded-proto": "http",
      "x-forwarded-host": "a.test",
      "x-forwarded-port": "80",
    });
    expect(await seen("127.0.2.1")).toMatchObject({
      "x-forwarded-for": "192.0.2.2",
      "x-forwarded-proto": "https",
    });
  });

  test("allowed subnets apply to the exact prefix length, for IPv4 and IPv6", async () => {
    await serve("office", "office.test", {
      allowedSubnets: ["127.0.0.16/29", "2001:db8:8000::/33"],
    });
    const statuses = [];
    for (const last of [15, 16, 23, 24])
      statuses.push(await status("office.test", { localAddress: `127.0.0.${last}` }));
    for (const client of ["2001:db8:ffff::1", "2001:db8:7fff::1", "7f00:10::1"]) {
      statuses.push(
        await status("office.test", {
          localAddress: "127.0.2.1",
          headers: { "x-forwarded-for": client },
        }),
      );
    }
    expect(statuses).toEqual([403, 200, 200, 403, 200, 403, 403]);
  });

  test("with the PROXY protocol, a trusted proxy names the client in its header", async () => {
    proxy.settings = { ...proxy.settings, usesProxyProtocol: true };
    await apply();
    const socket = connect({ host: "127.0.0.1", port: proxy.httpPort, localAddress: "127.0.2.1" });
    socket.write("PROXY TCP4 192.0.2.7 192.0.2.8 1 80\r\nGET / HTTP/1.0\r\nHost: a.test\r\n\r\n");
    expect(Buffer.concat(await socket.toArray()).toString()).toContain(
      '"x-forwarded-for":"192.0.2.7"',
    );
    expect(await body("a.test")).toBe("root");
  });

  test("plain HTTP is redirected, apart from challenges and the health path", async () => {
    proxy.settings = { ...proxy.settings, thumbprint: "print_-1", httpsPort: 8443 };
    await serve("shop", "shop.test", {}, { isHttps: true, answersChallenges: true });
    const target = { kind: "redirect", host: "shop.test", isHttps: true } as const;
    proxy.route("shop", "www.test", {}, { isHttps: true, routes: [{ path: "", target }] });
    await apply();
    for (const host of ["shop.test", "www.test"]) {
      expect(await proxy.get(`${host}/cart?a=%20b`)).toMatchObject({
        status: 308,
        headers: { location: "https://shop.test:8443/cart?a=%20b" },
      });
    }
    proxy.route(
      "open",
      "shop.test/open",
      { isPlainHttp: true },
      { isHttps: true, answersChallenges: true },
    );
    await proxy.addTask("open", "open");
    await apply();
    expect([await status("shop.test"), await body("shop.test/open")]).toEqual([308, "open"]);
    const challenge = "/.well-known/acme-challenge/";
    expect(await body(`shop.test${challenge}to-ken_1`)).toBe("to-ken_1.print_-1");
    expect(await status(`shop.test${challenge}%3Cscript%3E`)).toBe(308);
    expect(await body(`a.test${challenge}token`)).toBe("root");
    expect(await status(`192.0.2.1${healthPath}`)).toBe(200);
    proxy.settings = { ...proxy.settings, isDraining: true };
    await apply();
    expect(await status(`shop.test${healthPath}`)).toBe(503);
  });

  test("a password admits only to its own service, and guessing is limited", async () => {
    const passwords = (password: string) => [
      { user: "ann", hash: bcrypt.hashSync(password, 4).replace("$2b", "$2y") },
    ];
    await serve("one", "one.test", { passwords: passwords("first") });
    await serve("two", "two.test", { passwords: passwords("second") });
    await serve("none", "none.test", { passwords: [] });
    expect((await proxy.get("one.test")).headers["www-authenticate"]).toContain("Basic");
    expect(await tally(2, "one.test", basic("ann:first"))).toEqual({ one: 2 });
    for (const host of ["two.test", "none.test"])
      expect(await status(host, basic("ann:first"))).toBe(401);
    const guesses = [];
    for (let index = 0; index <= wrongPasswordsMax; index++) {
      guesses.push(
        await status("one.test", { ...basic(`ann:${index}`), localAddress: "127.0.0.66" }),
      );
    }
    expect(guesses).toEqual([...Array(wrongPasswordsMax).fill(401), 429]);
    expect(await body("two.test", basic("ann:second"))).toBe("two");
    proxy.route("one", "one.test", { passwords: passwords("third") });
    await apply();
    expect(await status("one.test", basic("ann:first"))).toBe(401);
  });

  test("canaries get their exact share, and a header selects them", async () => {
    await serve("web", "web.test");
    await proxy.addTask("web", "canary", { isCanary: true });
    for (const [canaryShare, counts] of [
      [5, { web: 190, canary: 10 }],
      [null, { web: 100, canary: 100 }],
      [100, { canary: 200 }],
      [0, { web: 200 }],
    ] as const) {
      proxy.route("web", "web.test", { canaryShare, canaryHeader: "yes" });
      await apply();
      expect(await tally(200, "web.test")).toEqual(counts);
    }
    expect(await body("web.test", { headers: { "x-canary": "yes" } })).toBe("canary");
    expect(await body("web.test", { headers: { "x-canary": "no" } })).toBe("web");
  });

  test("a sticky client keeps its task until that task leaves", async () => {
    await serve("s1", "sticky.test/app", { isSticky: true });
    for (const id of ["s2", "s3"]) await proxy.addTask("s1", id);
    await apply();
    const first = await proxy.get("sticky.test/app");
    const [cookie = "", ...attributes] = first.headers["set-cookie"]?.[0]?.split("; ") ?? [];
    expect(attributes).toContain("Path=/app");
    const headers = { cookie: `x_shoal_task=sx; ${cookie}; shoal_task=sother.1` };
    expect(await tally(6, "sticky.test/app", { headers })).toEqual({ [first.body]: 6 });
    expect((await proxy.get("sticky.test/app", { headers })).headers["set-cookie"]).toBeUndefined();
    proxy.peers.delete(first.body);
    await apply();
    const next = await proxy.get("sticky.test/app", { headers });
    expect(next.body).not.toBe(first.body);
    expect(next.headers["set-cookie"]?.[0]).toContain(`shoal_task=s${next.body}.`);
  });

  test("the nearest tasks get the requests, and a sticky client keeps a distant one", async () => {
    proxy.route("near", "near.test", { isSticky: true, prefersNearest: true });
    for (const nodeId of ["n1", "n2"]) await proxy.addTask("near", `on${nodeId}`, { nodeId });
    proxy.nodeId = "n1";
    await apply();
    expect(await tally(4, "near.test")).toEqual({ onn1: 4 });
    const [cookie] = (await proxy.get("near.test")).headers["set-cookie"]?.[0]?.split("; ") ?? [];
    // A new daemon reads the weights from the running process.
    proxy.replaceDaemon();
    proxy.nodeId = "n2";
    await apply();
    expect(await tally(4, "near.test")).toEqual({ onn2: 4 });
    expect(await tally(4, "near.test", { headers: { cookie } })).toEqual({ onn1: 4 });
    proxy.route("near", "near.test");
    await apply();
    expect(await tally(4, "near.test")).toEqual({ onn1: 2, onn2: 2 });
  });

  test("the connection to a task is reused, and closed when the task leaves", async () => {
    proxy.route("pooled", "pooled.test");
    const sockets: Socket[] = [];
    const server = http.createServer({ keepAliveTimeout: 60_000 }, (_, reply) =>
      reply.end("pooled"),
    );
    (await proxy.addTask("pooled", "pooled", { server })).on("connection", (socket) =>
      sockets.push(socket),
    );
    await apply();
    expect(await tally(50, "pooled.test")).toEqual({ pooled: 50 });
    expect(sockets.length).toBeLessThan(10);
    proxy.peers.delete("pooled");
    await apply();
    await expect.poll(() => sockets.every(({ destroyed }) => destroyed)).toBe(true);
  });

  test("a task that leaves finishes its request, and then has no connection", async () => {
    const server = http.createServer({ keepAliveTimeout: 60_000 });
    proxy.route("slow", "slow.test");
    await proxy.addTask("slow", "slow", { server });
    await apply();
    const agent = new http.Agent({ keepAlive: true });
    const reply = body("slow.test", { agent });
    const [request, response] = await once(server, "request");
    proxy.peers.delete("slow");
    await apply();
    expect(await status("slow.test")).toBe(503);
    response.end("done");
    expect(await reply).toBe("done");
    await expect.poll(() => request.socket.destroyed).toBe(true);
    agent.destroy();
  });

  test("a request waits for the next task, and only a safe one is repeated", async () => {
    proxy.awaited.add("slow");
    await apply();
    const waiting = body("slow.test", { method: "POST" });
    await proxy.addTask("slow", "next");
    await apply();
    expect(await waiting).toBe("next");
    await proxy.addTask("slow", "broken", {
      server: http.createServer(({ socket }) => socket.end()),
    });
    await apply();
    expect(await tally(4, "slow.test")).toEqual({ next: 4 });
    const posts = [
      await status("slow.test", { method: "POST" }),
      await status("slow.test", { method: "POST" }),
    ];
    expect(posts.sort()).toEqual([200, 502]);
  });

  test("responses are counted and logged by route, also those of the proxy", async () => {
    proxy.route("mute", "mute.test/x", { timeoutMs: 150 });
    await proxy.addTask("mute", "mute", { isCanary: true, server: http.createServer() });
    await apply();
    await proxy.haproxy.readTraffic();
    await tally(3, 'a.test/api/"quoted"');
    expect(await status("mute.test/x")).toBe(504);
    expect(await status("one.test")).toBe(401);
    const traffic = await proxy.haproxy.readTraffic();
    expect(
      traffic
        .map(({ route, serviceId, isCanary, counts }) => [
          route,
          serviceId,
          isCanary,
          countResponses(counts),
          countErrors(counts),
        ])
        .sort(),
    ).toEqual([
      ["a.test/api", "api", false, 3, 0],
      ["mute.test/x", "mute", true, 1, 1],
      ["one.test", "", false, 1, 0],
    ]);
    expect(traffic.find(({ isCanary }) => isCanary)?.counts.latencies.slice(0, 5)).toEqual([
      0, 0, 0, 0, 0,
    ]);
    expect(await proxy.haproxy.readTraffic()).toEqual([]);
    expect(proxy.readLog()).toContainEqual({
      service: "api",
      client: "127.0.0.1",
      method: "GET",
      host: "a.test",
      uri: '/api/"quoted"',
      protocol: "HTTP/1.1",
      status: 200,
      bytes: expect.any(Number),
      ms: expect.any(Number),
      task: expect.stringMatching(/^api\.\d+$/),
      state: "--",
    });
  });

  test("requests are counted by service while they are in flight, and once as begun", async () => {
    const server = http.createServer();
    proxy.route("held", "held.test");
    await proxy.addTask("held", "held", { server });
    await apply();
    await proxy.haproxy.countRequests();
    const answer = status("held.test");
    const [, response] = (await once(server, "request")) as [unknown, http.ServerResponse];
    await tally(3, "a.test/api");
    expect(await status("one.test")).toBe(401);
    const count = async () => Object.fromEntries(await proxy.haproxy.countRequests());
    expect(await count()).toEqual({ held: { open: 1, opened: 1 }, api: { open: 0, opened: 3 } });
    expect(await count()).toEqual({ held: { open: 1, opened: 0 } });
    response.end();
    expect(await answer).toBe(200);
    await expect.poll(count).toEqual({});
  });

  test("requests that no task accepts are counted apart from other errors", async () => {
    proxy.route("deaf", "deaf.test");
    for (const id of ["d1", "d2"]) (await proxy.addTask("deaf", id)).close();
    proxy.route("busy", "busy.test");
    await proxy.addTask("busy", "busy", {
      server: http.createServer((_, response) => response.writeHead(503).end()),
    });
    proxy.route("empty", "empty.test");
    await apply();
    await proxy.haproxy.readTraffic();
    for (const name of ["deaf", "busy", "empty"]) expect(await status(`${name}.test`)).toBe(503);
    const traffic = await proxy.haproxy.readTraffic();
    expect(
      Object.fromEntries(
        traffic.map(({ serviceId, counts }) => [serviceId, counts.unreached ?? 0]),
      ),
    ).toEqual({ deaf: 1, busy: 0, empty: 0 });
  });

  test("headers that exceed the buffer are refused", async () => {
    expect(await status("a.test", { headers: { cookie: "x".repeat(15_000) } })).toBe(200);
    const large = await status("a.test", { headers: { cookie: "x".repeat(33_000) } });
    expect([400, 431]).toContain(large);
    // Node.js adds `Host` and `Connection`.
    const headers = Object.fromEntries(
      Array.from({ length: headersMax - 2 }, (_, at) => [`h${at}`, "1"]),
    );
    expect(await status("a.test", { headers })).toBe(200);
  });

  test("a certificate is replaced without a gap, and an invalid one leaves the last", async () => {
    const presented = async (servername: string) => {
      const socket = tls.connect({
        host: "127.0.0.1",
        port: proxy.httpsPort,
        servername,
        rejectUnauthorized: false,
      });
      await once(socket, "secureConnect");
      const { serialNumber } = socket.getPeerCertificate();
      socket.destroy();
      return serialNumber;
    };
    const fallback = await presented("x.tls.test");
    let serial = "";
    for (let round = 0; round < 2; round++) {
      const pem = await createDefaultCertificate(Date.now());
      serial = new X509Certificate(pem).serialNumber;
      proxy.route("root", "*.tls.test", {}, { pem });
      await apply();
      expect(await presented("x.tls.test")).toBe(serial);
      proxy.replaceDaemon();
    }
    expect(await presented("other.test")).toBe(fallback);
    const good = proxy.hosts.get("*.tls.test")?.pem ?? "";
    proxy.route(
      "root",
      "*.tls.test",
      {},
      { pem: good.replace(/KEY-----\n..../, "KEY-----\nAAAA") },
    );
    expect(await proxy.apply()).toContain("HAProxy refused the certificate of *.tls.test");
    expect(await presented("x.tls.test")).toBe(serial);
    proxy.route("root", "*.tls.test", {}, { pem: good });
    await apply();
  });

  test("a WebSocket over HTTP/2 reaches its task", async () => {
    const server = http.createServer();
    new WebSocketServer({ server }).on("connection", (peer) => peer.send("hello"));
    await proxy.serve("chat", "chat.test", {}, server);
    const url = `https://127.0.0.1:${proxy.httpsPort}`;
    const session = http2.connect(url, { rejectUnauthorized: false });
    await once(session, "remoteSettings");
    const stream = session.request({
      ":method": "CONNECT",
      ":protocol": "websocket",
      ":scheme": "https",
      ":path": "/",
      ":authority": "chat.test",
      "sec-websocket-version": "13",
    });
    expect(String(await once(stream, "data"))).toContain("hello");
    session.destroy();
  });

  test("gRPC reaches its task by HTTP/2, with trailers", async () => {
    const server = http2.createServer().on("stream", (stream: http2.ServerHttp2Stream) => {
      stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
      stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" })).pipe(stream);
    });
    proxy.route("grpc", "grpc.test");
    await proxy.addTask("grpc", "grpc", { server });
    await apply();
    const session = http2.connect(`https://127.0.0.1:${proxy.httpsPort}`, {
      rejectUnauthorized: false,
    });
    const stream = session.request({
      ":method": "POST",
      ":authority": "grpc.test",
      "content-type": "application/grpc",
      te: "trailers",
    });
    stream.write("ping");
    expect(String(await once(stream, "data"))).toBe("ping");
    expect((await once(stream.end(), "trailers"))[0]).toMatchObject({ "grpc-status": "0" });
    session.close();
  });
}
