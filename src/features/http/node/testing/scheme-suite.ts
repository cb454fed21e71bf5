/** Tests tasks that speak TLS or HTTP/2, and routes that carry TCP, with a real HAProxy. */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import * as http2 from "node:http2";
import * as https from "node:https";
import * as net from "node:net";
import * as tls from "node:tls";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { ProxyService } from "../../../../wire/http.ts";
import { countResponses } from "../../model/traffic.ts";
import { createDefaultCertificate } from "../adapters/default-certificate.ts";
import { createEchoServer, readEcho } from "./echo.ts";
import { LoopbackProxy } from "./loopback-proxy.ts";

export function testSchemes(program: string): void {
  const proxy = new LoopbackProxy(program);
  let taskPem = "";
  let sitePem = "";
  beforeAll(async () => {
    await proxy.start();
    [taskPem, sitePem] = [
      await createDefaultCertificate(Date.now()),
      await createDefaultCertificate(Date.now()),
    ];
    await proxy.serve("web", "web.test", {}, createEchoServer());
  }, 30_000);
  afterAll(() => proxy.stop());

  const apply = async () => expect(await proxy.apply()).toBeNull();
  const greet = (id: string) => (socket: net.Socket) => {
    socket.on("error", () => {}).write(id);
    socket.pipe(socket);
  };
  function routeTcp(id: string, tcp: "tcp" | "passthrough", service: Partial<ProxyService> = {}) {
    const port = proxy.services.get("web")?.ports[0] ?? 0;
    const routes = [{ path: "", target: { kind: "service", serviceId: id, port, tcp } }] as const;
    proxy.route(id, `${id}.test`, service, { routes, pem: tcp === "tcp" ? sitePem : null });
  }
  /** Resolves with the first data of the task, or with an empty text if the connection is closed. */
  async function open(servername: string, options: tls.ConnectionOptions = {}) {
    const socket = tls.connect({
      host: "127.0.0.1",
      port: proxy.httpsPort,
      servername,
      rejectUnauthorized: false,
      ...options,
    });
    const greeting = await new Promise((resolve) =>
      socket
        .once("data", resolve)
        .on("error", () => {})
        .once("close", () => resolve("")),
    );
    return { socket, greeting: String(greeting) };
  }
  async function greeting(...args: Parameters<typeof open>) {
    const { socket, greeting } = await open(...args);
    socket.destroy();
    return greeting;
  }

  test("each task is spoken to in its own scheme, as during an update", async () => {
    const secure = https.createServer({ key: taskPem, cert: taskPem }, ({ socket }, response) =>
      response.end(`https ${(socket as tls.TLSSocket).servername}`),
    );
    proxy.route("mixed", "mixed.test");
    await proxy.addTask("mixed", "http");
    await proxy.addTask("mixed", "https", { server: secure, scheme: "https" });
    const server = http2.createServer((_, response) => response.end("h2c"));
    await proxy.addTask("mixed", "h2c", { server, scheme: "h2c" });
    await apply();
    const bodies = [];
    for (let count = 0; count < 3; count++) bodies.push((await proxy.get("mixed.test:80")).body);
    expect(bodies.sort()).toEqual(["h2c", "http", "https mixed.test"]);
  });

  test("gRPC reaches a task that speaks TLS by HTTP/2", async () => {
    const server = http2.createSecureServer({ key: taskPem, cert: taskPem }, (_, response) =>
      response.end("h2"),
    );
    proxy.route("grpc", "grpc.test");
    await proxy.addTask("grpc", "grpc", { server, scheme: "https" });
    await apply();
    const session = http2.connect(`https://127.0.0.1:${proxy.httpsPort}`, {
      rejectUnauthorized: false,
    });
    const stream = session.request({
      ":method": "POST",
      ":authority": "grpc.test",
      "content-type": "application/grpc",
    });
    expect(String(await stream.end().toArray())).toBe("h2");
    session.close();
  });

  test("connections are routed by server name, and sites keep their clients' addresses", async () => {
    routeTcp("own", "passthrough");
    routeTcp("db", "tcp");
    const server = tls.createServer({ key: taskPem, cert: taskPem }, greet("own"));
    await proxy.addTask("own", "own", { server, scheme: "passthrough" });
    await proxy.addTask("db", "db", { server: net.createServer(greet("db")), scheme: "tcp" });
    await apply();
    for (const [id, pem] of [
      ["own", taskPem],
      ["db", sitePem],
    ] as const) {
      const { socket, greeting } = await open(`${id}.test`);
      expect([greeting, socket.getPeerCertificate().serialNumber]).toEqual([
        id,
        new X509Certificate(pem).serialNumber,
      ]);
      socket.write("ping");
      expect(String(await once(socket, "data"))).toBe("ping");
      socket.end();
    }
    const { headers } = readEcho(
      await proxy.get("https://web.test/after", { localAddress: "127.0.0.7" }),
    );
    expect(headers).toMatchObject({ "x-forwarded-for": "127.0.0.7", "x-forwarded-proto": "https" });
    const listLogged = () =>
      proxy
        .readLog()
        .filter(({ protocol, uri }) => protocol === "TCP" || uri === "/after")
        .map(({ service }) => service)
        .sort();
    await expect.poll(listLogged).toEqual(["db", "own", "web"]);
    const traffic = await proxy.haproxy.readTraffic();
    expect(
      traffic
        .filter(({ route }) => route === "db.test")
        .map(({ counts }) => countResponses(counts)),
    ).toEqual([1]);
  });

  test("a client that asks for PostgreSQL's protocol gets it", async () => {
    const { socket } = await open("db.test", { ALPNProtocols: ["postgresql"] });
    expect(socket.alpnProtocol).toBe("postgresql");
    socket.destroy();
  });

  test("no HTTP request reaches the task of a TCP route", async () => {
    expect((await proxy.get("own.test/a")).headers.location).toBe("https://own.test/a");
    const options = { servername: "web.test", method: "GET" };
    expect((await proxy.get("https://db.test", options)).status).toBe(421);
  });

  test("a TCP route follows its tasks without a reload, and keeps an open connection", async () => {
    const reloads = await proxy.countReloads();
    const { socket } = await open("db.test");
    await proxy.addTask("db", "next", { server: net.createServer(greet("next")), scheme: "tcp" });
    proxy.peers.delete("db");
    proxy.replaceDaemon();
    await apply();
    expect(await greeting("db.test")).toBe("next");
    socket.write("still");
    expect(String(await once(socket, "data"))).toBe("still");
    socket.destroy();
    expect(await proxy.countReloads()).toBe(reloads);
  });

  test.each([
    ["own", "passthrough", "own"],
    ["db", "tcp", "next"],
  ] as const)(
    "the route %s admits only its subnets, also behind the PROXY protocol, and no client with a password",
    async (id, tcp, task) => {
      proxy.settings = {
        ...proxy.settings,
        trustedProxies: ["127.0.2.1/32"],
        usesProxyProtocol: true,
      };
      routeTcp(id, tcp, { allowedSubnets: ["192.0.2.7/32"] });
      await apply();
      const from = (address: string) => {
        const socket = net.connect({
          host: "127.0.0.1",
          port: proxy.httpsPort,
          localAddress: "127.0.2.1",
        });
        socket.write(`PROXY TCP4 ${address} 192.0.2.1 1 443\r\n`);
        return once(socket, "connect").then(() => greeting(`${id}.test`, { socket }));
      };
      expect([
        await from("192.0.2.7"),
        await from("192.0.2.8"),
        await greeting(`${id}.test`),
      ]).toEqual([task, "", ""]);
      routeTcp(id, tcp, { passwords: [] });
      await apply();
      expect(await greeting(`${id}.test`)).toBe("");
    },
  );

  test("sites are served on after the last TCP route is removed", async () => {
    for (const id of ["own", "db"]) proxy.hosts.delete(`${id}.test`);
    await apply();
    expect((await proxy.get("https://web.test")).status).toBe(200);
    expect(proxy.output.match(/^\[(ALERT|WARNING.* config ).*/gm)).toBeNull();
  });
}
