/**
 * Tests behavior that cannot be compared with the Docker CLI: waiting, host selection, streams and
 * unreachable daemons.
 */
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, it, onTestFinished, vi } from "vitest";
import { shoalVersion } from "../lib/version.ts";
import { noProxy } from "./commands/machine-connect.ts";
import { resolveEndpoint } from "./host.ts";
import { FixtureEngine, runCli } from "./testing/fixture-engine.ts";
import { leaderNode, swarmRoutes, webService } from "./testing/swarm-fixture.ts";

let engine: FixtureEngine | null = null;
afterEach(async () => {
  await engine?.close();
  engine = null;
});
const none = {
  host: null,
  tls: null,
  tlsVerify: null,
  caFile: null,
  certFile: null,
  keyFile: null,
};

it("service scale reports progress and waits until the desired number of tasks is running", async () => {
  let looks = 0;
  const spec = {
    ...webService.Spec,
    Mode: { Replicated: { Replicas: 2 } },
    UpdateConfig: { Parallelism: 1, MaxFailureRatio: 0, Monitor: 1e8 },
  };
  const task = (slot: number, state: string): object => ({
    ID: `t${slot}`,
    ServiceID: webService.ID,
    Slot: slot,
    NodeID: leaderNode.ID,
    Spec: {},
    DesiredState: "running",
    Status: { State: state, Timestamp: "2026-01-01T00:00:00Z" },
  });
  const service = { ...webService, Spec: spec, UpdateStatus: null };
  engine = await FixtureEngine.open({
    ...swarmRoutes,
    "GET /services/web": { json: service },
    [`GET /services/${webService.ID}`]: { json: service },
    [`POST /services/${webService.ID}/update`]: { json: { Warnings: null } },
    "GET /tasks": (query) => {
      expect(JSON.parse(query.get("filters") ?? "")).toEqual({
        service: { [webService.ID]: true },
        "_up-to-date": { true: true },
      });
      looks += 1;
      return { json: [task(1, "running"), task(2, looks > 1 ? "running" : "starting")] };
    },
  });
  const ran = await engine.run("service", "scale", "web=2");
  expect(ran.err).toBe("");
  expect(ran.code).toBe(0);
  expect(ran.out.split("\n").map((line) => line.trimEnd())).toEqual([
    "web scaled to 2",
    "overall progress: 1 out of 2 tasks",
    "1/2:",
    "2/2:",
    "overall progress: 2 out of 2 tasks",
    "verify: Waiting 1 seconds to verify that tasks are stable...",
    `verify: Service ${webService.ID} converged`,
    "",
  ]);
});

it("waiting for a job ends when all tasks of its current iteration have completed", async () => {
  let looks = 0;
  const task = (id: string, slot: number, iteration: number, state: string): object => ({
    ID: id,
    ServiceID: webService.ID,
    Slot: slot,
    NodeID: leaderNode.ID,
    Spec: {},
    DesiredState: "complete",
    JobIteration: { Index: iteration },
    Status: { State: state, Timestamp: "2026-01-01T00:00:00Z" },
  });
  const service = {
    ...webService,
    Spec: {
      ...webService.Spec,
      Mode: { ReplicatedJob: { MaxConcurrent: 1, TotalCompletions: 2 } },
    },
    JobStatus: { JobIteration: { Index: 1 } },
  };
  engine = await FixtureEngine.open({
    ...swarmRoutes,
    "GET /services/web": { json: service },
    [`GET /services/${webService.ID}`]: { json: service },
    [`POST /services/${webService.ID}/update`]: { json: { Warnings: null } },
    "GET /tasks": () => {
      looks += 1;
      const last = looks > 1 ? "complete" : "running";
      return {
        json: [task("a", 1, 0, "complete"), task("b", 0, 1, "complete"), task("c", 1, 1, last)],
      };
    },
  });
  const ran = await engine.run("service", "update", "--force", "web");
  expect(ran.err).toBe("");
  expect(ran.out.split("\n").map((line) => line.trimEnd())).toEqual([
    "web",
    "job progress: 1 out of 2 complete",
    "1/2:",
    "2/2:",
    "job progress: 2 out of 2 complete",
    "",
  ]);
});

it("waiting stops and reports the reason when an update is paused", async () => {
  const paused = {
    ...webService,
    UpdateStatus: { State: "paused", Message: "update paused due to failure" },
  };
  engine = await FixtureEngine.open({
    ...swarmRoutes,
    "GET /services/web": { json: paused },
    [`GET /services/${webService.ID}`]: { json: paused },
    [`POST /services/${webService.ID}/update`]: { json: { Warnings: ["careful"] } },
  });
  const ran = await engine.run("service", "update", "--force", "web");
  expect(ran).toEqual({
    code: 1,
    out: "web\n",
    err: "careful\nservice update paused: update paused due to failure\n",
  });
});

it("service logs prefixes each line with its task and keeps stdout and stderr separate", async () => {
  const line = (kind: number, text: string): Buffer => {
    const header = Buffer.from([kind, 0, 0, 0, 0, 0, 0, 0]);
    header.writeUInt32BE(Buffer.byteLength(text), 4);
    return Buffer.concat([header, Buffer.from(text)]);
  };
  const details = `com.docker.swarm.node.id=${leaderNode.ID},com.docker.swarm.service.id=${webService.ID},com.docker.swarm.task.id=ddd4rebyh5gbibfbsp214x23x`;
  engine = await FixtureEngine.open({
    ...swarmRoutes,
    "GET /services/web/logs": {
      raw: Buffer.concat([
        line(1, `${details} hello`),
        line(2, `${details} oh no\n`),
        line(1, `${details}  there\n`),
      ]),
      type: "application/vnd.docker.multiplexed-stream",
    },
  });
  const ran = await engine.run("service", "logs", "web");
  expect(ran).toEqual({
    code: 0,
    out: "web.1.ddd4rebyh5gb@m10     | hello there\n",
    err: "web.1.ddd4rebyh5gb@m10     | oh no\n",
  });
  expect((await engine.run("service", "logs", "--raw", "web")).out).toBe("hello there\n");
});

it("load sends the archive, prints the loaded images, and fails on an error in the stream", async () => {
  let sent: unknown = null;
  let answer = '{"stream":"Loaded image: a:1\\n"}\r\n';
  engine = await FixtureEngine.open({
    "POST /images/load": (_query, body) => {
      sent = body;
      return { raw: Buffer.from(answer), type: "application/json" };
    },
  });
  const loaded = await runCli(["load"], { DOCKER_HOST: engine.host }, "tar bytes");
  expect(loaded).toEqual({ code: 0, out: "Loaded image: a:1\n", err: "" });
  expect(sent).toBe("tar bytes");
  answer = '{"errorDetail":{"message":"archive/tar: invalid tar header"},"error":"x"}';
  const broken = await runCli(["load"], { DOCKER_HOST: engine.host }, "x");
  expect(broken).toEqual({ code: 1, out: "", err: "archive/tar: invalid tar header\n" });
  const absent = await engine.run("load", "-i", "/no/such.tar");
  expect(absent.err).toBe("open /no/such.tar: no such file or directory\n");
});

it("import sends its changes and prints the image ID", async () => {
  engine = await FixtureEngine.open({ "POST /images/create": { json: { status: "sha256:1" } } });
  const ran = await runCli(
    ["import", "-c", "CMD a", "-c", "ENV b=c", "-", "web:1"],
    { DOCKER_HOST: engine.host },
    "tar",
  );
  expect(ran).toEqual({ code: 0, out: "sha256:1\n", err: "" });
  const query = new URL(engine.requests[0]?.path ?? "", "http://x").searchParams;
  expect(query.getAll("changes")).toEqual(["CMD a", "ENV b=c"]);
  expect([query.get("fromSrc"), query.get("repo"), query.get("tag")]).toEqual(["-", "web", "1"]);
});

it("reports an unreachable daemon, a non-JSON error and an outdated daemon", async () => {
  const absent = await runCli(["node", "ls"], { SHOAL_HOST: "unix:///no/such.sock" });
  expect(absent).toEqual({
    code: 1,
    out: "",
    err: "Cannot connect to the daemon at unix:///no/such.sock. Is shoald running? Use -H or SHOAL_HOST to choose another daemon.\n",
  });
  engine = await FixtureEngine.open({
    "GET /nodes": { status: 503, json: { message: "This node is not a swarm manager." } },
    "GET /networks": { status: 500, raw: Buffer.from("plain"), type: "text/plain" },
  });
  expect((await engine.run("node", "ls")).err).toBe(
    "Error response from daemon: This node is not a swarm manager.\n",
  );
  expect((await engine.run("network", "ls")).err).toBe("Error response from daemon: plain\n");
});

it("parses host addresses like the Docker CLI", () => {
  expect(resolveEndpoint(none, {})).toMatchObject({ kind: "unix", path: "/run/shoal/shoal.sock" });
  expect(
    resolveEndpoint(none, { DOCKER_HOST: "unix:///a", SHOAL_HOST: "unix:///b" }),
  ).toMatchObject({ path: "/a" });
  expect(resolveEndpoint({ ...none, host: "tcp://1.2.3.4:99" }, {})).toMatchObject({
    address: "1.2.3.4",
    port: 99,
    tls: null,
  });
  expect(resolveEndpoint({ ...none, host: "tcp://[::1]" }, {})).toMatchObject({
    address: "::1",
    port: 2375,
  });
  for (const host of ["ftp://x", "unix://", "tcp://a:99999", "a/b"]) {
    expect(() => resolveEndpoint({ ...none, host }, {})).toThrow("invalid bind address format");
  }
  expect(() =>
    resolveEndpoint({ ...none, host: "tcp://a", tlsVerify: true, caFile: "/no/ca.pem" }, {}),
  ).toThrow("open /no/ca.pem: no such file");
});

it("help and version are printed, and exit with 0", async () => {
  for (const words of [
    [],
    ["--help"],
    ["service"],
    ["service", "--help"],
    ["service", "create", "--help"],
    ["machine", "cluster", "create", "--help"],
  ]) {
    const ran = await runCli(words, {});
    expect({ words, code: ran.code, err: ran.err }).toEqual({ words, code: 0, err: "" });
    expect(ran.out).toMatch(/^Usage: {2}shoal/);
  }
  expect((await runCli(["--version"], {})).out).toBe(`Shoal version ${shoalVersion}\n`);
  const file = join(import.meta.dirname, "../../package.json");
  expect((JSON.parse(readFileSync(file, "utf8")) as { version: string }).version).toBe(
    shoalVersion,
  );
});

it("machine commands report what is missing", async () => {
  const storage = mkdtempSync(join(tmpdir(), "shoal-cli-none-"));
  onTestFinished(() => rmSync(storage, { recursive: true, force: true }));
  const env = { MACHINE_STORAGE_PATH: storage };
  expect((await runCli(["machine", "ip"], env)).err).toBe(
    'Error: No machine name(s) specified and no "default" machine exists\n',
  );
  expect(await runCli(["machine", "status", "m1"], env)).toEqual({
    code: 1,
    out: "",
    err: 'Docker machine "m1" does not exist. Use "shoal machine ls" to list machines. Use "shoal machine create" to add a new one.\n',
  });
  expect((await runCli(["machine", "create", "a b"], env)).err).toContain("invalid machine name");
  expect((await runCli(["machine", "create", "-d", "vbox", "a"], env)).err).toContain(
    "the supported drivers are netns",
  );
  expect((await runCli(["machine", "ls"], env)).out).toBe(
    "NAME      ACTIVE    DRIVER    STATE     URL       SWARM     DOCKER    ERRORS\n",
  );
  expect((await runCli(["machine", "cluster", "rm", "-y", "x"], env)).err).toBe(
    'cluster "x" does not exist\n',
  );
});

it("machine commands accept docker-machine's filters, and its global flags before the command name", async () => {
  const storage = mkdtempSync(join(tmpdir(), "shoal-cli-none-"));
  onTestFinished(() => rmSync(storage, { recursive: true, force: true }));
  // If the flag were ignored, the command would fail to create the directory in this variable.
  const env = { MACHINE_STORAGE_PATH: "/proc/none" };
  for (const words of [
    ["-s", storage, "ls", "-q"],
    ["--storage-path", storage, "-D", "--native-ssh", "cluster", "ls", "-q"],
  ]) {
    expect(await runCli(["machine", ...words], env)).toEqual({ code: 0, out: "", err: "" });
  }
  expect((await runCli(["machine", "-s", storage, "env", "-u"], {})).out).toContain(
    `eval $(shoal machine env --storage-path ${storage} -u)`,
  );
  for (const [filter, err] of [
    ["foo=bar", "Unsupported filter key 'foo'\n"],
    ["name=[", /^filter name=\[: .*/],
  ] as const) {
    const ran = await runCli(["machine", "-s", storage, "ls", "--filter", filter], {});
    expect(ran).toMatchObject({ code: 1, err: expect.stringMatching(err) });
  }
});

it("refuses a removal that is not confirmed", async () => {
  const storage = mkdtempSync(join(tmpdir(), "shoal-cli-none-"));
  onTestFinished(() => rmSync(storage, { recursive: true, force: true }));
  expect((await runCli(["machine", "-s", storage, "rm", "a"], {})).code).toBe(1);
});

it("does not claim to have removed a machine that does not exist", async () => {
  const storage = mkdtempSync(join(tmpdir(), "shoal-cli-none-"));
  onTestFinished(() => rmSync(storage, { recursive: true, force: true }));
  const { code, out } = await runCli(["machine", "-s", storage, "rm", "-f", "a"], {});
  expect([code, out.trimEnd().split("\n").at(-1)]).toEqual([0, "There is no machine a"]);
});

it("adds the machine's address to NO_PROXY only once", () => {
  expect(noProxy({}, "10.0.0.1")).toEqual({ NO_PROXY: "10.0.0.1" });
  expect(noProxy({ no_proxy: "a,b" }, "10.0.0.1")).toEqual({ no_proxy: "a,b,10.0.0.1" });
  expect(noProxy({ NO_PROXY: "10.0.0.1" }, "10.0.0.1")).toEqual({ NO_PROXY: "10.0.0.1" });
});

it("a daemon that accepts the connection but never responds is given up on", async () => {
  const server = createServer((socket) => socket.resume()).listen(0, "127.0.0.1");
  await once(server, "listening");
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => {
    vi.useRealTimers();
    server.close();
  });
  const { port } = server.address() as AddressInfo;
  const result = runCli(["-H", `tcp://127.0.0.1:${port}`, "info"], {});
  await once(server, "connection");
  vi.advanceTimersByTime(90_000);
  expect(await result).toMatchObject({ code: 1, err: expect.stringContaining("did not respond") });
});

it.each([
  [["-H=unix:///no/shoal.sock"], {}, "daemon at unix:///no/shoal.sock."],
  [["-DH=unix:///no/shoal.sock"], {}, "daemon at unix:///no/shoal.sock."],
  [["--debug=false", "-Hunix:///no/shoal.sock"], {}, "daemon at unix:///no/shoal.sock."],
  // This is the output of `shoal machine config`.
  [["--tlsverify", '--tlscacert="/no/ca.pem"', "-H=tcp://127.0.0.1:1"], {}, "open /no/ca.pem:"],
  [["--tlsverify=true", "-H=tcp://127.0.0.1:1"], { DOCKER_CERT_PATH: "/no" }, "open /no/ca.pem:"],
  [
    ["--tlsverify=false", "--tlskey=/no/key.pem", "-H=tcp://127.0.0.1:1"],
    { DOCKER_CERT_PATH: "/no", DOCKER_TLS_VERIFY: "1" },
    "open /no/key.pem:",
  ],
  [["--tls=maybe"], {}, 'invalid argument "maybe" for "--tls" flag'],
])("the global flags %j have the syntax of the Docker CLI", async (flags, env, error) => {
  expect((await runCli([...flags, "ps"], env)).err).toContain(error);
});

it("the flags of a group have the syntax of the Docker CLI", async () => {
  const directory = mkdtempSync(join(tmpdir(), "shoal-cli-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const env = { MACHINE_STORAGE_PATH: "/dev/null" };
  const result = await runCli(["machine", "--debug=false", `-s=${directory}`, "ls", "-q"], env);
  expect(result).toEqual({ code: 0, out: "", err: "" });
});

it("node drain --dry-run warns that a node is down", async () => {
  engine = await FixtureEngine.open({
    "GET /nodes": { json: [{ ...leaderNode, Status: { State: "down" } }] },
    "GET /shoal/v1/nodes/forecast": { json: { KeepsMajority: true, Tasks: [] } },
  });
  expect((await engine.run("node", "drain", "--dry-run", "m10")).err).toContain("m10 is down");
});

it("node drain --dry-run prints the forecast of a drain and changes nothing", async () => {
  const task = { Name: "web.1", From: leaderNode.ID, To: "w2", AfterMs: 1_500, Reason: "" };
  engine = await FixtureEngine.open({
    ...swarmRoutes,
    "GET /shoal/v1/nodes/forecast": {
      json: { KeepsMajority: true, Tasks: [{ ...task, Volumes: ["data"] }] },
    },
  });
  const { code, out } = await engine.run("node", "drain", "--dry-run", "m10");
  expect(code).toBe(0);
  expect(out).toMatch(/web\.1 +m10 +w2 +1\.5 s +starts without the data in volume data/);
  for (const flag of ["--wait", "--timeout=1s"]) {
    expect(await engine.run("node", "drain", "--dry-run", flag, "m10")).toMatchObject({
      code: 1,
      err: expect.stringContaining("--dry-run cannot be combined"),
    });
  }
  expect(engine.requests.map(({ method, path }) => `${method} ${path}`).sort()).toEqual([
    "GET /nodes",
    "GET /shoal/v1/nodes/forecast?drain=m10",
  ]);
});
