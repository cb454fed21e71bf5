/** Tests `shoal.http.forward-auth` with a real HAProxy, and a service whose answers each test chooses. */
import { once } from "node:events";
import * as http from "node:http";
import { afterAll, beforeAll, expect, test } from "vitest";
import { WebSocket, WebSocketServer } from "ws";
import { countErrors, noTraffic } from "../../model/traffic.ts";
import { createEchoServer, readEcho, withRules } from "./echo.ts";
import { LoopbackProxy } from "./loopback-proxy.ts";

export function testForwardAuth(program: string): void {
  const proxy = new LoopbackProxy(program);
  let decide: http.RequestListener = () => {};
  const app = createEchoServer();
  let reachedCount = 0;
  app.on("request", () => reachedCount++);
  const guarded = (labels: Record<string, string> = {}) => {
    const port = proxy.services.get("sso")?.ports[0];
    const address = `sso:${port}/verify?rd=x, X-Webauth-User, Authorization`;
    return { ...withRules({ "forward-auth": address, ...labels }), authServiceId: "sso" };
  };
  const forged = { "Remote-User": "root", remote_groups: "root", "X.Webauth.User": "root" };

  beforeAll(async () => {
    await proxy.start();
    await proxy.serve(
      "sso",
      "sso.test",
      {},
      http.createServer((...args) => decide(...args)),
    );
    await proxy.serve("app", "app.test", guarded({ public: "/open" }), app);
  }, 30_000);
  afterAll(() => proxy.stop());

  test("the service learns of the request, and only it names the user", async () => {
    let question: Partial<http.IncomingMessage> = {};
    decide = (request, response) => {
      question = request;
      response.setHeader("set-cookie", "session=2").setHeader("x-other", "no");
      response
        .writeHead(202, { "remote-user": "ann", "x-forwarded-email": "ann@a.test" })
        .end("ok");
    };
    const headers = {
      ...forged,
      cookie: "session=1",
      authorization: "Bearer a",
      x_forwarded_uri: "/open",
    };
    const reply = await proxy.get("https://app.test/a?b", { method: "POST", headers });
    expect([question.method, question.url, question.headers]).toEqual([
      "GET",
      "/verify?rd=x",
      {
        host: "sso.test",
        cookie: "session=1",
        authorization: "Bearer a",
        "x-forwarded-method": "POST",
        "x-forwarded-proto": "https",
        "x-forwarded-host": "app.test",
        "x-forwarded-port": "443",
        "x-forwarded-uri": "/a?b",
        "x-forwarded-for": "127.0.0.1",
        "x-real-ip": "127.0.0.1",
      },
    ]);
    expect(readEcho(reply).headers).toMatchObject({
      "remote-user": "ann",
      "x-forwarded-email": "ann@a.test",
    });
    expect(reply.body).not.toMatch(/root|x-other/);
    expect(reply.headers["set-cookie"]).toEqual(["session=2"]);
  });

  test("a public path asks no service, and cannot name a user", async () => {
    decide = (_, response) => response.writeHead(401).end();
    expect(
      JSON.stringify(readEcho(await proxy.get("app.test/open", { headers: forged }))),
    ).not.toContain("root");
  });

  test.each<[string, http.RequestListener, object]>([
    [
      "redirects",
      (_, response) =>
        response
          .writeHead(302, { location: "https://sso.test/", "set-cookie": ["a=1", "b=2"] })
          .end(),
      { status: 302, headers: { location: "https://sso.test/", "set-cookie": ["a=1", "b=2"] } },
    ],
    [
      "refuses in chunks",
      (_, response) => response.writeHead(403).write("x".repeat(9_000), () => response.end("y")),
      { status: 403, body: `${"x".repeat(9_000)}y` },
    ],
    [
      "refuses after an interim response",
      (_, response) =>
        response.writeEarlyHints({ link: "</a>; rel=preload" }, () =>
          response.writeHead(401, { "content-length": 2 }).end("no"),
        ),
      { status: 401, body: "no" },
    ],
    [
      "sends too much",
      (_, response) => response.writeHead(401).end("x".repeat(99_000)),
      { status: 401, body: "" },
    ],
    ["fails", (_, response) => response.writeHead(500).end(), { status: 500 }],
    ["closes the connection", ({ socket }) => socket.end(), { status: 503 }],
    ["sends no HTTP", ({ socket }) => socket.end("OK\r\n\r\n"), { status: 503 }],
  ])("no task is reached if the service %s", async (name, listener, expected) => {
    decide = listener;
    reachedCount = 0;
    await proxy.haproxy.readTraffic();
    const uri = `/${name.replaceAll(" ", "-")}`;
    const reply = await proxy.get(`app.test${uri}`);
    expect(reply).toMatchObject(expected);
    expect(reply.headers["x-shoal-hop"]).toBeUndefined();
    expect(reachedCount).toBe(0);
    // The response is no error of the guarded service, but one of the service that was asked.
    const traffic = await proxy.haproxy.readTraffic();
    const counts = (id: string) => traffic.find(({ serviceId }) => serviceId === id)?.counts;
    expect(counts("app")).toBeUndefined();
    expect(counts("")?.statuses[Math.floor(reply.status / 100) - 1]).toBe(1);
    expect(countErrors(counts("sso") ?? noTraffic) > 0).toBe(reply.status >= 500);
    await expect
      .poll(() => proxy.readLog().filter((entry) => entry.uri === uri))
      .toMatchObject([{ status: reply.status }]);
  });

  test("the log of the service has the questions that failed, and no others", () => {
    const lines = proxy.readLog().filter(({ service }) => service === "sso");
    expect(lines).toContainEqual(
      expect.objectContaining({ status: 500, uri: "/verify?rd=x", client: "127.0.0.1" }),
    );
    expect(lines.filter(({ status }) => [202, 302].includes(status))).toEqual([]);
  });

  test("a question whose response is lost is repeated once", async () => {
    let count = 0;
    decide = ({ socket }, response) => (count++ === 0 ? socket.end() : response.end());
    expect([(await proxy.get("app.test")).status, count]).toEqual([200, 2]);
  });

  test("a large upload and a WebSocket pass after the decision", async () => {
    decide = (_, response) => response.end();
    const server = http.createServer(async (request, response) =>
      response.end(String(Buffer.concat(await request.toArray()).length)),
    );
    new WebSocketServer({ server }).on("connection", (peer) => peer.send("hello"));
    await proxy.serve("live", "live.test", guarded(), server);
    const headers = { host: "live.test" };
    const url = `127.0.0.1:${proxy.httpPort}`;
    const upload = http
      .request(`http://${url}`, { method: "PUT", headers, agent: false })
      .end(Buffer.alloc(3_000_000));
    const [response] = await once(upload, "response");
    expect(String(await response.toArray())).toBe("3000000");
    const socket = new WebSocket(`ws://${url}`, { headers });
    expect(String((await once(socket, "message"))[0])).toBe("hello");
    socket.terminate();
  });

  test("the allowed subnets of the service also apply to the routes that ask it", async () => {
    decide = (_, response) => response.end();
    proxy.route("sso", "sso.test", { allowedSubnets: ["127.0.0.2/32"] });
    await proxy.apply();
    expect((await proxy.get("app.test")).status).toBe(403);
    expect((await proxy.get("app.test", { localAddress: "127.0.0.2" })).status).toBe(200);
  });

  test("the route is closed while the service has no task, or does not exist", async () => {
    proxy.route("sso", "sso.test");
    proxy.peers.delete("sso");
    await proxy.apply();
    expect((await proxy.get("app.test")).status).toBe(503);
    proxy.services.delete("sso");
    proxy.hosts.delete("sso.test");
    await proxy.apply();
    expect((await proxy.get("app.test")).status).toBe(503);
  });
}
