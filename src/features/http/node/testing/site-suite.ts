/** Tests the labels that change a site's requests and responses, with a real HAProxy. */
import { once } from "node:events";
import * as http from "node:http";
import bcrypt from "bcryptjs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { pageBytesMax } from "../../model/site-parsers.ts";
import { createEchoServer, readEcho, withRules } from "./echo.ts";
import { LoopbackProxy } from "./loopback-proxy.ts";

/** Characters that mean something in HAProxy's configuration, its commands, its log format or Lua. */
const special = String.raw`a"b'c\d#e;f%[src]$HOME|g,h}) -- ]] if { always_true }`;

export function testSiteRules(program: string): void {
  const proxy = new LoopbackProxy(program);
  beforeAll(() => proxy.start(), 30_000);
  afterAll(() => proxy.stop());

  const serve = (
    id: string,
    route: string,
    labels: Record<string, string>,
    server = createEchoServer(),
  ) => proxy.serve(id, route, withRules(labels), server);
  const seen = async (...args: Parameters<typeof proxy.get>) => readEcho(await proxy.get(...args));
  const status = async (...args: Parameters<typeof proxy.get>) => (await proxy.get(...args)).status;

  test("headers are set, repeated and removed, and their values stay text", async () => {
    const labels = {
      "response-headers": `X-Frame-Options: DENY\nServer:\nLink: <a>\nLink: <b>\nX-Text: ${special}`,
      "request-headers": `X-Forwarded-Proto: https\nCookie:\nHost: inner.test\nX-Text: ${special}`,
    };
    await serve(
      "edited",
      "edited.test",
      labels,
      createEchoServer({ server: "old", "x-frame-options": "no" }),
    );
    const reply = await proxy.get("edited.test", {
      headers: { cookie: "a=1", "x-text": "forged" },
    });
    expect(reply.headers).toMatchObject({
      "x-frame-options": "DENY",
      link: "<a>, <b>",
      "x-text": special,
    });
    expect(reply.headers["server"]).toBeUndefined();
    const { headers } = readEcho(reply);
    expect(headers).toMatchObject({
      "x-forwarded-proto": "https",
      host: "inner.test",
      "x-text": special,
    });
    expect(headers["cookie"]).toBeUndefined();
  });

  test("a request without room for the site's headers is refused", async () => {
    await serve("full", "full.test", { "request-headers": `X-Large: ${"x".repeat(8_000)}` });
    expect((await seen("full.test")).headers["x-large"]).toHaveLength(8_000);
    expect(await status("full.test", { headers: { cookie: "x".repeat(28_000) } })).toBe(431);
  });

  test("a response without room for the site's headers is an error", async () => {
    const server = http.createServer((_, response) =>
      response.setHeader("a", "x".repeat(28_000)).end(),
    );
    await serve(
      "wide",
      "wide.test",
      { "response-headers": `X-Large: ${"x".repeat(8_000)}` },
      server,
    );
    expect(await status("wide.test")).toBe(502);
  });

  test("CORS names only a listed origin, and a preflight needs no password", async () => {
    const lines =
      "Access-Control-Allow-Origin: https://a.test, https://*.b.test\nAccess-Control-Allow-Methods: PUT";
    await serve(
      "cors",
      "cors.test",
      { "response-headers": lines },
      createEchoServer({ vary: "Accept" }),
    );
    const origins = [
      "https://a.test",
      "https://x.y.b.test",
      "https://b.test",
      "http://x.b.test",
      "https://x.b.test.c.test",
      "https://c.test/.b.test",
    ];
    const allowed = [];
    for (const origin of origins) {
      const { headers } = await proxy.get("cors.test", { headers: { origin } });
      expect(headers.vary).toBe("Accept, Origin");
      allowed.push(headers["access-control-allow-origin"] ?? []);
    }
    expect(allowed.flat()).toEqual(origins.slice(0, 2));
    proxy.route("cors", "cors.test", {
      ...withRules({ "response-headers": lines }),
      passwords: [],
    });
    await proxy.apply();
    const headers = { origin: "https://a.test", "access-control-request-method": "PUT" };
    expect(await proxy.get("cors.test", { method: "OPTIONS", headers })).toMatchObject({
      status: 200,
      body: "",
      headers: {
        "access-control-allow-origin": "https://a.test",
        "access-control-allow-methods": "PUT",
      },
    });
    expect(await status("cors.test", { method: "PUT", headers })).toBe(401);
  });

  test("HSTS is sent only by HTTPS, also with the proxy's own responses", async () => {
    await serve("strict", "strict.test", { hsts: "730d, includeSubDomains", redirect: "/a -> /b" });
    const value = async (target: string) =>
      (await proxy.get(target)).headers["strict-transport-security"];
    for (const target of ["https://strict.test", "https://strict.test/a"]) {
      expect(await value(target)).toBe("max-age=63072000; includeSubDomains");
    }
    expect([await value("strict.test"), await value("https://edited.test")]).toEqual([
      undefined,
      undefined,
    ]);
  });

  test("the prefix is stripped in every spelling that leads to the route", async () => {
    await serve("api", "strip.test/api/v1", { "strip-prefix": "true" });
    await serve("docs", "strip.test/docs/en", { "strip-prefix": "/docs" });
    const paths = {
      "/api/v1": "/",
      "/api/v1/": "/",
      "/api/v1?a=/b": "/?a=/b",
      "/api/v1/a%2Fb//c/?x=%20": "/a%2Fb//c/?x=%20",
      "//%61pi%2fv1//other.test": "/other.test",
      "/docs/en/a": "/en/a",
    };
    for (const [path, url] of Object.entries(paths))
      expect((await seen(`strip.test${path}`)).url, path).toBe(url);
    const headers = { "x-forwarded-prefix": "/forged" };
    expect((await seen("strip.test/api/v1", { headers })).headers["x-forwarded-prefix"]).toBe(
      "/api/v1",
    );
  });

  test("the most specific redirect of a path applies, and keeps the query", async () => {
    const redirect = [
      "/ -> /app/, /app -> /app/ 301, /old/* -> /new/*, /old/a/* -> https://b.test/x?y=1 308",
      "/up/* -> /*, /secret -> 403, x.moved.test/* -> 404, /help -> /faq#top",
    ].join();
    await serve("moved", "*.moved.test", { redirect });
    const cases = {
      "/?q=1": [307, "/app/?q=1"],
      "/app": [301, "/app/"],
      "/app/": [200, undefined],
      "/old": [307, "/new"],
      "/%6fld/b%20c/?q": [307, "/new/b%20c/?q"],
      "/older": [200, undefined],
      "/old/a/b?q": [308, "https://b.test/x?y=1"],
      "/up": [307, "/"],
      "/up//other.test": [307, "/other.test"],
      "/up/\\other.test": [307, "/%5Cother.test"],
      "/help?q": [307, "/faq?q#top"],
      "//s%65cret/": [403, undefined],
    };
    for (const [path, expected] of Object.entries(cases)) {
      const { status, headers } = await proxy.get(`a.moved.test${path}`);
      expect([status, headers.location], path).toEqual(expected);
    }
    expect(await status("x.moved.test/any")).toBe(404);
    await expect
      .poll(() => proxy.readLog().filter(({ uri }) => uri === "/any"))
      .toMatchObject([{ status: 404 }]);
  });

  test("text is compressed for a client that accepts it, but an event stream is not", async () => {
    const text = "All work and no play. ".repeat(500);
    const server = http.createServer(({ url }, response) =>
      response.setHeader("content-type", `${url?.slice(1)}; charset=utf-8`).end(text),
    );
    await serve("zip", "zip.test", { compress: "true" }, server);
    const accepts = { "accept-encoding": "br, gzip" };
    const encoding = async (target: string, headers: http.OutgoingHttpHeaders) => {
      const reply = await proxy.get(target, { headers });
      return reply.body === text && reply.headers["content-encoding"];
    };
    expect([
      await encoding("zip.test/text/html", accepts),
      await encoding("zip.test/application/json", { ...accepts, x_forwarded_for: "forged" }),
      await encoding("zip.test/text/html", {}),
      await encoding("zip.test/text/event-stream", accepts),
      await encoding("zip.test/image/png", accepts),
    ]).toEqual(["gzip", "gzip", undefined, undefined, undefined]);
  });

  test("a rate limit applies to each client of each service, and leaves canaries their share", async () => {
    const limited = { ...withRules({ "rate-limit": "10/h" }), canaryShare: 20 };
    await proxy.serve("rated", "rated.test", limited);
    await proxy.serve("other", "other.test", limited);
    await proxy.addTask("rated", "canary", { isCanary: true });
    await proxy.apply();
    await proxy.haproxy.readTraffic();
    const bodies = [];
    for (let count = 0; count < 10; count++) bodies.push((await proxy.get("rated.test")).body);
    expect(bodies.sort()).toEqual([...Array(2).fill("canary"), ...Array(8).fill("rated")]);
    expect(await proxy.get("rated.test")).toMatchObject({
      status: 429,
      headers: { "retry-after": "60" },
    });
    const refused = (await proxy.haproxy.readTraffic()).find(({ serviceId }) => serviceId === "");
    expect(refused?.counts.statuses).toEqual([0, 0, 0, 1, 0]);
    expect([
      await status("rated.test", { localAddress: "127.0.0.2" }),
      await status("other.test"),
    ]).toEqual([200, 200]);
  });

  test.each([
    ["text/html; charset=utf-8", `<h1>Grüße</h1>\n${special}\n`.padEnd(pageBytesMax - 2, "x")],
    ["application/json", '{"error": "Back soon"}'],
  ])("a page of the type %s stands in while no task is ready", async (type, body) => {
    proxy.route("down", "down.test", withRules({ "unavailable-page": body }));
    await proxy.apply();
    expect(await proxy.get("down.test")).toMatchObject({
      status: 503,
      body,
      headers: { "content-type": type, "retry-after": "5" },
    });
  });

  test("a task's own 503 is not replaced by the page", async () => {
    const server = http.createServer((_, response) => response.writeHead(503).end("mine"));
    await serve("busy", "busy.test", { "unavailable-page": "<p>Later</p>" }, server);
    expect((await proxy.get("busy.test")).body).toBe("mine");
  });

  test("a response with edited headers is still streamed", async () => {
    const server = http.createServer((_, response) => response.write("first"));
    await serve("stream", "stream.test", { "response-headers": "A: b", compress: "true" }, server);
    const request = http.get({
      port: proxy.httpPort,
      host: "127.0.0.1",
      headers: { host: "stream.test" },
    });
    const [response] = await once(request, "response");
    expect(String(await once(response, "data"))).toBe("first");
    request.destroy();
  });

  test("no label so far has needed a reload, and a new daemon finds nothing to change", async () => {
    proxy.replaceDaemon();
    expect(await proxy.apply()).toBeNull();
    expect(await proxy.countReloads()).toBe(0);
    expect(proxy.output).not.toMatch(/ALERT|runtime error/);
  });

  test("only a public path or a preflight passes the restrictions", async () => {
    const passwords = [{ user: "ann", hash: bcrypt.hashSync("secret", 4) }];
    const rules = withRules({ public: "/hook, OPTIONS" });
    await proxy.serve("half", "half.test", {
      ...rules,
      passwords,
      allowedSubnets: ["127.0.0.1/32"],
    });
    await proxy.serve("closed", "closed.test", { ...rules, allowedSubnets: [] });
    const stranger = { localAddress: "127.0.0.2" };
    const paths = {
      "/hook": 200,
      "/hook/a?b=%25": 200,
      "/hooks": 401,
      "/": 401,
      "/hook/../admin": 400,
      "/hook/..;/admin": 401,
      "/hook/%252e%252e/admin": 401,
      "/hook/a\\b": 401,
    };
    for (const [path, expected] of Object.entries(paths))
      expect(await status(`half.test${path}`), path).toBe(expected);
    expect([await status("half.test/hook", stranger), await status("half.test", stranger)]).toEqual(
      [200, 403],
    );
    const headers = { "access-control-request-method": "PUT" };
    expect([
      await status("half.test", { method: "OPTIONS", headers }),
      await status("half.test", { method: "OPTIONS" }),
      await status("half.test", { headers }),
      await status("closed.test/hook"),
    ]).toEqual([200, 401, 401, 403]);
  });
}
