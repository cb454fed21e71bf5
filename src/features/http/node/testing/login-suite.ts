/** Tests `shoal.http.login` with a real HAProxy, and a server that stands for the managers. */
import { once } from "node:events";
import * as http from "node:http";
import * as http2 from "node:http2";
import { join } from "node:path";
import * as tls from "node:tls";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { WebSocket, WebSocketServer } from "ws";
import type { ProxyHost, ProxyService } from "../../../../wire/http.ts";
import { loginCookiePrefix, siteLoginPath } from "../../../login/model/site-login.ts";
import { loginReturnLengthMax } from "../limits.ts";
import { deriveCookieKey, signSiteCookie } from "../login-cookie.ts";
import { createEchoServer, echo, readEcho, withRules } from "./echo.ts";
import { LoopbackProxy } from "./loopback-proxy.ts";

const hourMs = 3_600_000;
const page = { "sec-fetch-mode": "navigate" };

/** Returns the fields that the leader sends for a service with the label. */
function protect(
  labels: Record<string, string> = {},
  login: Partial<ProxyService["login"]> = {},
): Partial<ProxyService> {
  return {
    ...withRules({ login: "corp:groups=staff", ...labels }),
    allowedSubnets: [],
    login: { site: { secret: "staff" }, allowedSubnets: null, ...login },
  };
}

function signIn(
  host: string,
  { secret = "staff", email = "ana@a.test" as string | null, lifetimeMs = hourMs } = {},
): string {
  const key = deriveCookieKey({ secret });
  return `${key.name}=${signSiteCookie(key, host, email, Date.now() + lifetimeMs)}`;
}

export function testLogins(program: string): void {
  const proxy = new LoopbackProxy(program);
  const app = createEchoServer();
  let reachedCount = 0;
  app.on("request", () => reachedCount++);
  new WebSocketServer({ server: app }).on("connection", (peer, { headers }) =>
    peer.send(`${headers["x-forwarded-email"]} ${headers.cookie}`),
  );
  const manager = http.createServer(echo({ "x-manager": "yes" }));
  const get = (target: string, headers: http.OutgoingHttpHeaders = {}, options = {}) =>
    proxy.get(`https://${target}`, { headers, ...options });
  const cookie = signIn("app.test");
  const appLabels = { public: "/open" };

  async function route(id: string, to: string, service = protect(), host: Partial<ProxyHost> = {}) {
    proxy.route(id, to, service, { isHttps: true, stack: "shop", ...host });
    if (!proxy.peers.has(id)) await proxy.addTask(id, id, { server: createEchoServer() });
    expect(await proxy.apply()).toBeNull();
  }

  /** Sends the lines as they are, and returns the response. */
  async function sendRaw(...lines: string[]): Promise<string> {
    const socket = tls.connect(proxy.httpsPort, "127.0.0.1", { rejectUnauthorized: false });
    socket.write([...lines, "Connection: close", "", ""].join("\r\n"));
    return Buffer.concat(await socket.toArray()).toString();
  }

  beforeAll(async () => {
    await proxy.start();
    await once(manager.listen(join(proxy.directory, "dashboard.sock")), "listening");
    await proxy.addTask("app", "app", { server: app });
    await route("app", "app.test", protect(appLabels));
    await route("blog", "app.test/blog", {});
    await route("plain", "plain.test", {});
  }, 30_000);
  afterAll(async () => {
    manager.close();
    await proxy.stop();
  });

  test.each(["ana@a.test", "a@b.c", "ab@b.c", "o'h+~?>ä@a.test", null])(
    "a visitor with the address %s reaches the task, which learns no other name",
    async (email) => {
      const names = [
        "X-Forwarded-Email",
        "x_forwarded_email",
        "X-Forwarded-User",
        "X.Forwarded_User",
      ];
      const others = ["Remote-User", "remote_user", "X-Auth-Request-Email", "x_auth.request_user"];
      for (const forged of [[], names, ...others.map((name) => [name, ...names])]) {
        const reply = await get("App.Test.:443/a", {
          ...Object.fromEntries(forged.map((name) => [name, "root"])),
          cookie: signIn("app.test", { email }),
        });
        const { headers } = readEcho(reply);
        expect(headers["x-forwarded-email"]).toBe(
          email === null ? undefined : Buffer.from(email).toString("latin1"),
        );
        expect(headers.cookie).toBeUndefined();
        expect(reply.body).not.toContain("root");
      }
    },
  );

  const [name, expiry, email, signature = ""] = cookie.split(/[=.]/);
  const otherRules = signIn("app.test", { secret: "admins" });
  test.each([
    ["of another host", signIn("plain.test")],
    ["that has expired", signIn("app.test", { lifetimeMs: -1_000 })],
    ["for other rules", otherRules],
    ["for other rules under this name", otherRules.replace(/^[^=]+/, name ?? "")],
    ["under another name", `x${cookie}`],
    ["with a later expiry", `${name}=${Number(expiry) + 1}.${email}.${signature}`],
    ["with another address", `${name}=${expiry}.${btoa("bob@a.tst")}.${signature}`],
    ["without its address", `${name}=${expiry}..${signature}`],
    ["with another signature", `${name}=${expiry}.${email}.${"0".repeat(64)}`],
    ["with a part of its signature", cookie.slice(0, -2)],
    ["without a signature", `${name}=${expiry}.${email}.`],
    ["with a further field", `${cookie}.a`],
    ["without a value", `${name}=`],
  ])("a cookie %s is refused", async (_, cookie) => {
    reachedCount = 0;
    expect([(await get("app.test", { cookie })).status, reachedCount]).toEqual([401, 0]);
  });

  test.each<[string, http.OutgoingHttpHeaders, number]>([
    ["GET", page, 302],
    ["GET", { accept: "text/html,*/*" }, 302],
    ["GET", { accept: "text/html", "sec-fetch-mode": "cors" }, 401],
    ["GET", { accept: "*/*" }, 401],
    ["POST", page, 401],
    ["HEAD", page, 401],
  ])("an anonymous %s with %j gets %i", async (method, headers, status) => {
    const reply = await get("app.test/a%20b/c?d=e&f=%2F+g", headers, { method });
    expect(reply).toMatchObject({ status, headers: { "cache-control": "no-store" } });
    expect(reply.headers["www-authenticate"]).toBeUndefined();
    if (status !== 302) return;
    const { origin, pathname, searchParams } = new URL(reply.headers.location ?? "", "https://a");
    expect([origin + pathname, Object.fromEntries(searchParams)]).toEqual([
      `https://a${siteLoginPath}`,
      { service: "app", return: "/a%20b/c?d=e&f=%2F+g" },
    ]);
  });

  test("a visitor with a very long URI returns to the route's path", async () => {
    await route("wiki", "paths.test/wiki");
    for (const query of ["a".repeat(loginReturnLengthMax), "/".repeat(20_000)]) {
      expect((await get(`paths.test/wiki/a?${query}`, page)).headers.location).toBe(
        `${siteLoginPath}?service=wiki&return=%2Fwiki`,
      );
    }
  });

  test.each(["/a", `${siteLoginPath}?a`])("plain HTTP for %s is redirected first", async (uri) => {
    for (const headers of [page, { cookie }]) {
      expect(await proxy.get(`app.test${uri}`, { headers })).toMatchObject({
        status: 308,
        headers: { location: `https://app.test${uri}` },
      });
    }
  });

  test.each(["app.test", "app.test/open", "app.test/blog", "plain.test"])(
    "the task of %s gets all cookies but those of logins",
    async (target) => {
      const flow = `${loginCookiePrefix}=1`;
      const many = Array.from({ length: 500 }, (_, index) => `c${index}=${"v".repeat(40)}`);
      for (const cookies of [
        [cookie, "a=1"],
        ["a=1", cookie],
        [flow, otherRules, 'a="1, 2"', cookie, flow, `x${flow}`, `b=${flow}`, flow],
        [...many, cookie],
      ]) {
        const kept = cookies.filter((one) => !one.startsWith(loginCookiePrefix));
        const { headers } = readEcho(await get(target, { cookie: cookies.join("; ") }));
        expect(headers.cookie).toBe(kept.join("; "));
      }
    },
  );

  test("cookies in several headers are read and removed", async () => {
    const lines = ["Cookie: a=1", "X-Cookie: no", `Cookie: ${cookie}; b=2`, "Cookie: c=3"];
    const response = await sendRaw("GET / HTTP/1.1", "Host: app.test", ...lines);
    expect(response).toContain('"cookie":"a=1; b=2; c=3"');
    expect(response).not.toContain(loginCookiePrefix);
  });

  test("a public path admits everyone, and names only a visitor who has signed in", async () => {
    const forged = { x_forwarded_email: "root", "x-forwarded-email": "root", remote_user: "root" };
    const anonymous = readEcho(await get("app.test/open/a", { ...forged, cookie: otherRules }));
    expect(JSON.stringify(anonymous)).not.toMatch(/root|email/);
    const read = async (target: string) =>
      readEcho(await get(target, { cookie })).headers["x-forwarded-email"];
    expect([await read("app.test/open"), await read("app.test/blog")]).toEqual([
      "ana@a.test",
      undefined,
    ]);
    expect((await get("app.test/open/../a")).status).toBe(400);
  });

  test("the login path reaches a manager unchanged, whatever the site's other labels say", async () => {
    const labels = {
      "request-headers": "Host: other.test",
      "response-headers": "X-Manager:",
      redirect: "/.shoal/* -> 403",
    };
    await route("ruled", "ruled.test", protect(labels));
    await route("wild", "*.wild.test");
    await route("part", "part.wild.test/api", {});
    await route("wiki", "paths.test/wiki", protect({ "strip-prefix": "true" }));
    const headers = { cookie: `a=1; ${cookie}`, "x-forwarded-for": "192.0.2.1" };
    for (const host of ["app.test", "ruled.test", "a.wild.test", "part.wild.test", "paths.test"]) {
      const reply = await get(`${host}${siteLoginPath}?code=hidden`, headers);
      expect(reply.headers["x-manager"]).toBe("yes");
      expect(readEcho(reply)).toMatchObject({
        url: `${siteLoginPath}?code=hidden`,
        headers: { host, cookie: headers.cookie, "x-forwarded-for": "127.0.0.1" },
      });
    }
    await expect
      .poll(() => proxy.readLog().filter(({ host }) => host === "ruled.test"))
      .toMatchObject([{ service: "ruled", uri: siteLoginPath, status: 200 }]);
  });

  test.each([
    `plain.test${siteLoginPath}`,
    ...["/", "/../../api", "x", ";a", "%2F"].map((rest) => `app.test${siteLoginPath}${rest}`),
    ...["//.shoal/login", "/%2Eshoal/login", "/.shoal/LOGIN", "/.shoal"].map((x) => `app.test${x}`),
  ])("%s reaches no manager", async (target) => {
    expect((await get(target, { cookie })).headers["x-manager"]).toBeUndefined();
  });

  test("a manager gets no absolute URI, whose path it could read differently", async () => {
    const send = (uri: string) => sendRaw(`GET ${uri} HTTP/1.1`, "Host: app.test");
    const expected = `"url":"${siteLoginPath}"`;
    expect(await send(`https://app.test${siteLoginPath}`)).toContain(expected);
    const response = await send(`https://app.test?a=${siteLoginPath}`);
    expect(response.includes("x-manager")).toBe(response.includes(expected));
  });

  test("each name of a wildcard has its own cookie", async () => {
    await route("wild", "*.wild.test");
    const headers = { cookie: signIn("a.wild.test") };
    const replies = [await get("a.wild.test", headers), await get("b.wild.test", headers)];
    expect(replies).toMatchObject([{ status: 200 }, { status: 401 }]);
  });

  test("allowed subnets apply, and to the login path if the host's services agree on them", async () => {
    await route("lan", "lan.test", protect({}, { allowedSubnets: ["127.0.0.2/32"] }));
    const read = async (localAddress: string) => [
      (await get("lan.test", {}, { localAddress })).status,
      (await get("lan.test", { cookie: signIn("lan.test") }, { localAddress })).status,
      (await get(`lan.test${siteLoginPath}`, {}, { localAddress })).status,
    ];
    expect(await read("127.0.0.1")).toEqual([403, 403, 403]);
    expect(await read("127.0.0.2")).toEqual([401, 200, 200]);
    await route("guests", "lan.test/guests");
    expect(await read("127.0.0.1")).toEqual([403, 403, 200]);
  });

  test("a rate limit counts anonymous requests too", async () => {
    await route("rated", "rated.test", protect({ "rate-limit": "2/h" }));
    const headers = { cookie: signIn("rated.test") };
    const statuses: number[] = [];
    for (const sent of [{}, headers, headers])
      statuses.push((await get("rated.test", sent)).status);
    expect(statuses).toEqual([401, 200, 429]);
  });

  test("a sticky visitor keeps the task, and only one who has signed in reaches a canary", async () => {
    const service = { ...protect(), isSticky: true, canaryShare: 50, canaryHeader: "new" };
    await proxy.addTask("shop", "shop");
    await proxy.addTask("shop", "canary", { isCanary: true });
    await route("shop", "shop.test", service);
    expect((await get("shop.test", { "x-canary": "new" })).status).toBe(401);
    const first = await get("shop.test", { "x-canary": "new", cookie: signIn("shop.test") });
    const cookies = `${first.headers["set-cookie"]?.[0]?.split(";")[0]}; ${signIn("shop.test")}`;
    const next = await Promise.all([1, 2, 3].map(() => get("shop.test", { cookie: cookies })));
    expect([first, ...next].map(({ body }) => body)).toEqual(Array(4).fill("canary"));
  });

  test("a WebSocket needs the cookie", async () => {
    const open = (headers: Record<string, string>) =>
      new WebSocket(`wss://127.0.0.1:${proxy.httpsPort}`, {
        headers: { host: "app.test", ...headers },
        rejectUnauthorized: false,
      });
    expect(String((await once(open({}), "error"))[0])).toContain("401");
    const socket = open({ cookie: `${cookie}; a=1` });
    expect(String((await once(socket, "message"))[0])).toBe("ana@a.test a=1");
    socket.terminate();
  });

  test("a gRPC call needs the cookie, which HTTP/2 may send apart from the others", async () => {
    const server = http2.createServer(({ headers }, response) =>
      response.end(`${headers["x-forwarded-email"]} ${headers.cookie}`),
    );
    await proxy.addTask("grpc", "grpc", { server });
    await route("grpc", "grpc.test");
    const url = `https://127.0.0.1:${proxy.httpsPort}`;
    const client = http2.connect(url, { rejectUnauthorized: false });
    onTestFinished(() => client.destroy());
    const call = async (cookies: string[]) => {
      const headers = { ":method": "POST", ":authority": "grpc.test", cookie: cookies };
      const stream = client.request({ ...headers, "content-type": "application/grpc" }).end();
      const [response] = await once(stream, "response");
      return [response[":status"], String(await stream.toArray())];
    };
    expect(await call(["a=1"])).toEqual([401, expect.stringContaining("needs a login")]);
    expect(await call(["a=1", signIn("grpc.test"), "b=2"])).toEqual([200, "ana@a.test a=1; b=2"]);
  });

  test("anonymous requests neither wake a service nor count as its traffic", async () => {
    await proxy.addTask("hold", "hold");
    const address = proxy.peers.get("hold")?.address ?? "";
    proxy.sleepers.set("preview", { phase: "asleep", address, ignore: [] });
    await route("preview", "preview.test");
    await proxy.haproxy.readTraffic();
    for (const uri of ["/", siteLoginPath]) {
      for (const headers of [{}, page]) await get(`preview.test${uri}`, headers);
    }
    expect((await proxy.haproxy.countVisits())?.get("preview")).toBeUndefined();
    expect((await proxy.haproxy.readTraffic()).filter(({ serviceId }) => serviceId)).toEqual([]);
    expect((await get("preview.test", { cookie: signIn("preview.test") })).body).toBe("hold");
    expect((await proxy.haproxy.countVisits())?.get("preview")?.opened).toBe(1);
  });

  test("the proxy itself answers a certificate's challenge", async () => {
    proxy.settings = { ...proxy.settings, thumbprint: "print" };
    await route("acme", "acme.test", protect(), {
      answersChallenges: true,
      sharesChallenges: true,
    });
    expect((await proxy.get("acme.test/.well-known/acme-challenge/a")).body).toBe("a.print");
  });

  test("a proxy that ignores the login admits nobody", async () => {
    const { login: _, ...service } = protect(appLabels);
    await route("old", "old.test", service);
    for (const path of ["/", "/open", siteLoginPath]) {
      expect((await get(`old.test${path}`, { cookie: signIn("old.test") })).status).toBe(403);
    }
  });

  test("keys change without a reload, are not logged, and without one nobody is admitted", async () => {
    const reloadCount = await proxy.countReloads();
    const read = async () => [
      (await get("app.test", { cookie, ...page })).status,
      (await get("app.test", { cookie: otherRules })).status,
    ];
    await route("app", "app.test", protect(appLabels, { site: { secret: "admins" } }));
    expect(await read()).toEqual([302, 200]);
    await route("app", "app.test", protect(appLabels, { site: null }));
    expect(await read()).toEqual([503, 503]);
    expect((await get("app.test/open")).status).toBe(200);
    await route("app", "app.test", {});
    expect(await read()).toEqual([200, 200]);
    expect(await proxy.countReloads()).toBe(reloadCount);
    expect(proxy.output).not.toContain(deriveCookieKey({ secret: "staff" }).key.toString("base64"));
    expect(proxy.output).not.toContain(signature);
  });
}
