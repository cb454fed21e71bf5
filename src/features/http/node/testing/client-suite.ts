/** Tests what a real HAProxy with Shoal's configuration learns about a visitor, and where it sends one. */
import { once } from "node:events";
import * as http from "node:http";
import { connect } from "node:net";
import * as tls from "node:tls";
import { afterAll, beforeAll, expect, test } from "vitest";
import { findFreePort } from "../../../../io/testing/free-port.ts";
import type { ProxySettings } from "../../../../wire/http.ts";
import { createDefaultCertificate } from "../adapters/default-certificate.ts";
import { createEchoServer, readEcho } from "./echo.ts";
import { LoopbackProxy } from "./loopback-proxy.ts";

export function testClients(program: string): void {
  const proxy = new LoopbackProxy(program);
  beforeAll(async () => {
    await proxy.start();
    await proxy.serve("echo", "echo.test", {}, createEchoServer());
    await configure({ trustedProxies: ["127.0.2.0/24", "198.51.100.0/24"] });
  }, 30_000);
  afterAll(() => proxy.stop());

  async function configure(settings: Partial<ProxySettings>) {
    proxy.settings = { ...proxy.settings, ...settings };
    expect(await proxy.apply()).toBeNull();
  }
  const describe = (headers: http.IncomingHttpHeaders) =>
    ["for", "proto", "port"].map((name) => headers[`x-forwarded-${name}`]).join(" ");

  test.each<[Record<string, string>, string]>([
    [{}, "127.0.2.1 http 80"],
    [{ "x-forwarded-for": "192.0.2.1", "x-forwarded-proto": "wss" }, "192.0.2.1 https 443"],
    [
      { "x-forwarded-for": "192.0.2.1:5000", "x-forwarded-proto": "HTTPS, http" },
      "192.0.2.1 https 443",
    ],
    [{ "x-forwarded-for": "[2001:db8::1]:5000", "x-forwarded-proto": "ws" }, "2001:db8::1 http 80"],
    [{ "x-forwarded-for": "2001:db8::1, 198.51.100.1" }, "2001:db8::1 http 80"],
    [{ "x-forwarded-for": "::ffff:192.0.2.1" }, "192.0.2.1 http 80"],
    [{ "x-forwarded-for": "192.0.2.1, unknown" }, "0.0.0.0 http 80"],
    [
      {
        "x-forwarded-for": "198.51.100.1, 192.0.2.1",
        forwarded: "for=192.0.2.9",
        "x-real-ip": "192.0.2.9",
      },
      "192.0.2.1 http 80",
    ],
    [
      { forwarded: 'for=192.0.2.9, proto=https;For="[2001:db8::1]:1", for=198.51.100.1' },
      "2001:db8::1 https 443",
    ],
    [{ forwarded: "proto=https", "x-forwarded-proto": "http" }, "127.0.2.1 http 80"],
    [{ "x-real-ip": "192.0.2.1", host: "echo.test:8000" }, "192.0.2.1 http 8000"],
  ])("from a trusted proxy, %j means %s", async (headers, expected) => {
    const seen = async (localAddress: string) =>
      describe(readEcho(await proxy.get("echo.test", { headers, localAddress })).headers);
    expect(await seen("127.0.2.1")).toBe(expected);
    expect(await seen("127.0.0.9")).toMatch(/^127\.0\.0\.9 http /);
  });

  test("a trusted proxy that connects by TLS can state that its visitor did not", async () => {
    const options = { headers: { "x-forwarded-proto": "http" }, localAddress: "127.0.2.1" };
    expect(describe(readEcho(await proxy.get("https://echo.test", options)).headers)).toBe(
      "127.0.2.1 http 80",
    );
  });

  test.each([
    ["192.0.2.7 192.0.2.8 1 443", "", "192.0.2.7 https 443"],
    [
      "192.0.2.7 192.0.2.8 1 80",
      "X-Forwarded-For: 192.0.2.9\r\nX-Forwarded-Proto: https\r\n",
      "192.0.2.7 http 80",
    ],
    [
      "198.51.100.1 192.0.2.8 1 80",
      "X-Forwarded-For: 192.0.2.9\r\nX-Forwarded-Proto: https\r\n",
      "192.0.2.9 https 443",
    ],
  ])("the PROXY header %s with %j means %s", async (addresses, headers, expected) => {
    await configure({ usesProxyProtocol: true });
    const socket = connect({ host: "127.0.0.1", port: proxy.httpPort, localAddress: "127.0.2.1" });
    socket.write(`PROXY TCP4 ${addresses}\r\nGET / HTTP/1.0\r\nHost: echo.test\r\n${headers}\r\n`);
    const [json = ""] = /\{.*\}/.exec(Buffer.concat(await socket.toArray()).toString()) ?? [];
    expect(describe(JSON.parse(json).headers)).toBe(expected);
  });

  test.each([
    [8080, 8443, "shop.test", "https://shop.test"],
    [8080, 8443, "shop.test:8080", "https://shop.test:8443"],
    [8080, 8443, "www.test", "https://shop.test"],
    [8080, 8443, "https://www.test", "https://shop.test"],
    [8080, 8443, "https://www.test:8443", "https://shop.test:8443"],
    [8080, 8443, "https://www.test:9000", "https://shop.test:9000"],
    [80, 8443, "shop.test", "https://shop.test:8443"],
    [80, 443, "shop.test:x", "https://shop.test"],
  ])(
    "with the ports %i and %i, %s is redirected to %s",
    async (httpPort, httpsPort, target, origin) => {
      const routes = [
        { path: "", target: { kind: "redirect", host: "shop.test", isHttps: true } },
      ] as const;
      proxy.route("echo", "shop.test", {}, { isHttps: true });
      proxy.route("echo", "www.test", {}, { isHttps: true, routes });
      await configure({ httpPort, httpsPort });
      expect((await proxy.get(`${target}/x?y`)).headers.location).toBe(`${origin}/x?y`);
    },
  );

  test("the other paths of a name fall back to the wildcard of its own stack", async () => {
    for (const id of ["all", "one"]) await proxy.addTask(id, id);
    proxy.route("all", "*.t.test", {}, { stack: "shop" });
    proxy.route("one", "one.t.test/api", {}, { stack: "shop" });
    proxy.route("one", "two.t.test/api", {}, { stack: "blog" });
    await proxy.apply();
    const bodies = ["one.t.test/api", "one.t.test/%61pi", "one.t.test/x", "two.t.test/x"].map(
      async (target) => (await proxy.get(target)).body,
    );
    expect(await Promise.all(bodies)).toEqual([
      "one",
      "one",
      "all",
      expect.stringContaining("No route"),
    ]);
  });

  test("a sticky browser has one task for all paths and ports of a service", async () => {
    for (const id of ["st", "other"]) {
      for (const number of [1, 2, 3]) await proxy.addTask(id, `${id}${number}`);
    }
    proxy.route("other", "st.test", { isSticky: true });
    proxy.route("st", "st.test/app", { isSticky: true });
    const [port = 0, second] = [proxy.services.get("st")?.ports[0], await findFreePort()];
    proxy.route("st", "st.test/app", { isSticky: true, ports: [port, second] });
    const servers = [...proxy.peers].flatMap(([id, peer]) => {
      if (peer.serviceId !== "st") return [];
      proxy.peers.set(id, { ...peer, routedPorts: [port, second] });
      return http.createServer((_, response) => response.end(id)).listen(second, peer.address);
    });
    const socketRoute = {
      path: "/socket",
      target: { kind: "service", serviceId: "st", port: second },
    } as const;
    const host = proxy.hosts.get("st.test");
    if (host) proxy.hosts.set("st.test", { ...host, routes: [...host.routes, socketRoute] });
    await proxy.apply();
    const jar: string[] = [];
    const bodies = new Set<string>();
    for (const path of ["/app", "/", "/socket", "/", "/app", "/socket", "/socket"]) {
      const { body, headers } = await proxy.get(`st.test${path}`, {
        headers: { cookie: jar.join("; ") },
      });
      jar.push(...(headers["set-cookie"] ?? []).map((line) => line.split(";")[0] ?? ""));
      bodies.add(body);
    }
    for (const server of servers) server.close();
    expect([bodies.size, jar.length]).toEqual([2, 2]);
  });

  test("a response that sets the cookie is private, and a frame can send that cookie", async () => {
    const server = createEchoServer({ "cache-control": "public, max-age=60, s-maxage=600" });
    await proxy.serve("cached", "cached.test", { isSticky: true }, server);
    const { headers } = await proxy.get("https://cached.test");
    const [line = ""] = headers["set-cookie"] ?? [];
    expect(line).toContain("SameSite=None; Secure");
    expect(new Set(headers["cache-control"]?.split(/, ?/))).toEqual(
      new Set(["private", "max-age=60"]),
    );
    const next = await proxy.get("https://cached.test", {
      headers: { cookie: line.split(";")[0] },
    });
    expect(next.headers["cache-control"]).toContain("public");
  });

  test("a task answers its own challenges, unless Shoal has an order or the route is restricted", async () => {
    const server = http.createServer(({ url = "" }, response) => {
      const token = url.split("/").at(-1);
      response
        .writeHead(token === "missing" ? 404 : 200)
        .end(token === "mine" ? "mine.task" : "<html>");
    });
    await proxy.addTask("mail", "mail", { server });
    const acme = { isHttps: true, answersChallenges: true };
    const answers = async (...tokens: string[]) => {
      await configure({ thumbprint: "shoal" });
      const replies = tokens.map((token) =>
        proxy.get(`mail.test/.well-known/acme-challenge/${token}`),
      );
      return (await Promise.all(replies)).map(({ status, body }) => `${status} ${body}`);
    };
    proxy.route("mail", "mail.test", {}, { ...acme, sharesChallenges: true });
    expect(await answers("mine", "missing", "page")).toEqual([
      "200 mine.task",
      "200 missing.shoal",
      "200 page.shoal",
    ]);
    proxy.route("mail", "mail.test", { allowedSubnets: [] }, { ...acme, sharesChallenges: true });
    expect(await answers("mine")).toEqual(["200 mine.shoal"]);
    proxy.route("mail", "mail.test", {}, acme);
    expect(await answers("mine")).toEqual(["200 mine.shoal"]);
  });

  test("a server name with a final dot gets the name's certificate", async () => {
    proxy.route("echo", "echo.test", {}, { pem: await createDefaultCertificate(Date.now()) });
    expect(await proxy.apply()).toBeNull();
    const serials = ["echo.test", "echo.test.", "unknown.test"].map(async (servername) => {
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
    });
    const [plain, dotted, unknown] = await Promise.all(serials);
    expect([dotted === plain, unknown === plain]).toEqual([true, false]);
  });
}
