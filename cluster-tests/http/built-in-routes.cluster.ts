/** Tests the dashboard and the registry as routes, through a worker. The tests run in order. */
import { once } from "node:events";
import { mkdir, writeFile } from "node:fs/promises";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { WebSocket } from "ws";
import { isLong, must, programs, run, until } from "../lib/command.ts";
import { pidsOf } from "../lib/kill.ts";
import { Services } from "../lib/services.ts";
import { Swarm } from "../lib/swarm.ts";

const origin = "https://dashboard.test";
/** The password is "sesame". */
const passwords = "ana:$2b$05$abcdefghijklmnopqrstuuKcS.CYWVYVaLiiCKrrc0A5s3mGesJ9O\n";

describe.runIf(isLong)("Shoal's own routes", { timeout: 120_000 }, () => {
  const swarm = new Swarm("own", 3, 1);
  const [m1 = "", m2 = "", m3 = "", worker = ""] = swarm.machines;
  const path = (name: string) => join(swarm.storage, name);
  const shoal = (...args: string[]) =>
    must(join(programs, "shoal"), args, { env: swarm.dockerEnvironment(m2) });
  let entry = "";
  let ca = "";
  let session: Record<string, string> = {};

  async function send(url: string, method = "GET", headers: object = {}, body = "") {
    const { hostname, pathname, search } = new URL(url);
    const outgoing = request({
      host: entry,
      servername: hostname,
      path: pathname + search,
      method,
      ca,
      headers: { host: hostname, ...headers },
      signal: AbortSignal.timeout(20_000),
    });
    const [response] = (await once(outgoing.end(body), "response")) as [IncomingMessage];
    return { status: response.statusCode, headers: response.headers, body: await text(response) };
  }

  const answers = (url: string, status: number, headers: object = {}) =>
    until(`${url} to answer ${status}`, async () => {
      const response = await send(url, "GET", headers);
      expect(response.status, response.body).toBe(status);
      return response.body;
    });

  /** Runs skopeo in a mount namespace in which registry.test is the worker. */
  function skopeo(...args: string[]) {
    const script = 'mount --bind "$0" /etc/hosts; exec skopeo --insecure-policy "$@"';
    const env = { NO_PROXY: "*", REGISTRY_AUTH_FILE: path("auth.json") };
    return run("unshare", ["--mount", "sh", "-ec", script, path("hosts"), ...args], { env });
  }

  beforeAll(async () => {
    await mkdir(path("certs"), { recursive: true });
    await writeFile(path("daemon.json"), JSON.stringify({ registry: "127.0.0.1:5000" }));
    await swarm.make("--engine-opt", `config-file=${path("daemon.json")}`);
    await swarm.loadBusybox();
    entry = (await swarm.addresses()).get(worker) ?? "";
    await shoal(
      ...["swarm", "update", "--http-constraint-add", "node.role==worker"],
      ...["--http-dashboard", "dashboard.test", "--http-registry", "registry.test"],
    );
    ca = await until("the swarm's CA", () => shoal("http", "ca"));
    await writeFile(path("certs/ca.crt"), ca);
    await writeFile(path("hosts"), `${entry} registry.test\n`);
  }, 180_000);
  afterAll(() => swarm.destroy(), 180_000);

  test("a link of any manager signs in once, and only the dashboard's origin is accepted", async () => {
    expect(await swarm.explained(() => answers(origin, 200))).toContain("<html");
    const link = new URL(await shoal("dashboard"));
    expect(link.origin).toBe(origin);
    const signIn = (from: string) =>
      send(`${origin}/sign-in`, "POST", { origin: from }, link.hash.slice(1));
    expect((await signIn("https://other.test")).status).toBe(403);
    const { status, headers } = await signIn(origin);
    const [cookie = ""] = headers["set-cookie"] ?? [];
    expect([status, cookie]).toEqual([204, expect.stringMatching(/^__Host-shoal=.*; Secure$/)]);
    expect((await signIn(origin)).status).toBe(401);
    session = { cookie: cookie.split(";")[0] ?? "", "shoal-token": String(headers["shoal-token"]) };
    expect(JSON.parse(await answers(`${origin}/api/tasks`, 200, session))).toBeInstanceOf(Array);
    expect((await send(`${origin}/api/tasks`)).status).toBe(401);
    expect((await send(`${origin}/v1.50/info`)).status).toBe(404);
  });

  test("a shell works through the route", async () => {
    await new Services(swarm).create("idle", ["--constraint", "node.role==worker"]);
    const [task] = await swarm.converged(m1, "idle", 1);
    const { body } = await send(
      `${origin}/api/containers/${task?.Status.ContainerStatus?.ContainerID}/exec`,
      "POST",
      { ...session, origin, "content-type": "application/json" },
      JSON.stringify({ Cmd: ["cat"], Tty: true, AttachStdin: true, AttachStdout: true }),
    );
    const headers = { host: "dashboard.test", origin, cookie: session["cookie"] ?? "" };
    const options = { ca, servername: headers.host, headers };
    const protocols = ["shoal-shell", session["shoal-token"] ?? ""];
    const socket = new WebSocket(`wss://${entry}/shell/${JSON.parse(body).Id}`, protocols, options);
    await once(socket, "open");
    socket.send(Buffer.from("hello\n"));
    expect(String(await once(socket, "message"))).toContain("hello");
    socket.close();
  });

  test("the registry is served only by a manager that requires passwords", async () => {
    const url = "https://registry.test/v2/";
    expect(await answers(url, 503)).toContain("set registry and registry-htpasswd");
    await writeFile(path("htpasswd"), passwords);
    const settings = { registry: "127.0.0.1:5000", "registry-htpasswd": path("htpasswd") };
    await writeFile(path("daemon.json"), JSON.stringify(settings));
    const [pid = Number.NaN] = await pidsOf(swarm.storage, m3, "shoald");
    process.kill(pid, "SIGTERM");
    await answers(url, 401);

    const certs = path("certs");
    const login = (password: string) =>
      skopeo("login", "--cert-dir", certs, "-u", "ana", "-p", password, "registry.test");
    const image = "docker://registry.test/shop/app:1";
    const push = () =>
      skopeo("copy", "--dest-cert-dir", certs, `tarball:${path("busybox.tar")}`, image);
    expect((await push()).err).toMatch(/unauthorized|authentication required/);
    expect((await login("wrong")).err).toMatch(/invalid username\/password/);
    expect(await login("sesame")).toMatchObject({ code: 0 });
    expect(await push()).toMatchObject({ code: 0 });
    const pulled = await skopeo("copy", "--src-cert-dir", certs, image, `dir:${path("pulled")}`);
    expect(pulled).toMatchObject({ code: 0 });
  });

  test("the session continues on another manager after a power loss", async () => {
    await answers(`${origin}/api/tasks`, 200, session);
    await swarm.machine("kill", m1);
    const startedAt = performance.now();
    await swarm.explained(() => answers(`${origin}/api/tasks`, 200, session));
    process.stdout.write(`dashboard gap: ${Math.round(performance.now() - startedAt)} ms\n`);
  });

  test("a route ends with its setting", async () => {
    await shoal("swarm", "update", "--http-dashboard", "");
    await expect(shoal("dashboard")).rejects.toThrow(/--http-dashboard NAME/);
    const list = () => swarm.machine("ssh", worker, "ls", "/run/shoal/secrets/http/config");
    await expect.poll(list, { timeout: 20_000 }).not.toContain("dashboard.sock");
    expect(await list()).toContain("registry.sock");
  });

  test("a running node that is removed stops its proxy and forgets the keys", async () => {
    await swarm.docker(m2, "node", "rm", "--force", worker);
    const connect = () => send("https://registry.test/v2/").catch(String);
    await expect
      .poll(connect, { timeout: 20_000 })
      .toEqual(expect.stringContaining("ECONNREFUSED"));
    const findKeys = () =>
      swarm.machine("ssh", worker, "grep -rls PRIVATE /run/shoal/secrets/http; true");
    await expect.poll(findKeys, { timeout: 20_000 }).toBe("");
  });
});
