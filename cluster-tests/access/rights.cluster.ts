/**
 * Verifies that roles, certificates and dashboard sessions follow the swarm's state, and that idle
 * connections do not affect other clients. The tests share a swarm of two managers and a worker.
 * They run in order and change the nodes' roles.
 */
import { readFile } from "node:fs/promises";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { createNodeKey } from "../../src/io/cluster/certificates.ts";
import { requestJoin } from "../../src/io/cluster/client.ts";
import { lastRemovedMax } from "../../src/wire/node-rights.ts";
import { clusterPaths } from "../../src/wire/session.ts";
import { isLong, must, programs, until } from "../lib/command.ts";
import { hold, statusOf } from "../lib/held-requests.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("rights", 2, 1);
const [m1 = "", m2 = "", w1 = ""] = swarm.machines;
let addresses: ReadonlyMap<string, string>;

beforeAll(async () => {
  const options = ["dashboard=0.0.0.0:8080", "metrics-addr=0.0.0.0:9323", "registry=0.0.0.0:5000"];
  await swarm.make(...options.flatMap((option) => ["--engine-opt", option]));
  await swarm.loadBusybox();
  addresses = await swarm.addresses();
  // Use a long heartbeat, so that daemon restarts do not move tasks.
  await swarm.docker(m1, "swarm", "update", "--dispatcher-heartbeat", "20s");
}, 180_000);
afterAll(() => swarm.destroy(), 180_000);

const fileOf = (machine: string, path: string) => join(swarm.storage, "machines", machine, path);
const shoal = (machine: string, ...args: string[]) =>
  must(join(programs, "shoal"), args, { env: swarm.dockerEnvironment(machine) });

async function restartDaemon(machine: string): Promise<void> {
  const [before] = await pidsOf(swarm.storage, machine, "shoald");
  kill(before === undefined ? [] : [before]);
  await until(`a new daemon on ${machine}`, async () => {
    const [now] = await pidsOf(swarm.storage, machine, "shoald");
    return now !== undefined && now !== before ? true : null;
  });
  await swarm.answers(machine);
}

async function signIn(link: string): Promise<{ status: number; headers: Record<string, string> }> {
  const { origin, hash } = new URL(link);
  const init = { method: "POST", body: hash.slice(1), headers: { origin } };
  const { status, headers } = await fetch(`${origin}/sign-in`, init);
  const [cookie = ""] = (headers.get("set-cookie") ?? "").split(";");
  return { status, headers: { cookie, "shoal-token": headers.get("shoal-token") ?? "" } };
}

const dashboardOf = (machine: string) => `http://${addresses.get(machine)}:8080`;

/** Signs in to a manager's dashboard and opens both kinds of streams that the page uses. */
async function watchDashboard(machine: string) {
  const { headers } = await signIn(await shoal(machine, "dashboard"));
  const open = (path: string) => hold(`${dashboardOf(machine)}${path}`, { headers });
  const streams = [await open("/stream"), await open("/api/events")];
  expect(streams.map(({ status }) => status)).toEqual([200, 200]);
  return { headers, ended: Promise.all(streams.map(({ closed }) => closed)) };
}

test.each<[string, (headers: Record<string, string>) => Promise<unknown>]>([
  ["a token rotation", () => swarm.docker(m1, "swarm", "join-token", "--rotate", "manager")],
  ["--sign-out-all", () => shoal(m1, "dashboard", "--sign-out-all")],
  [
    "signing out",
    (headers) => {
      const origin = dashboardOf(m1);
      return fetch(`${origin}/sign-out`, { method: "POST", headers: { ...headers, origin } });
    },
  ],
])("%s on one manager ends the streams, session and failover links on another", async (_, end) => {
  const { headers, ended } = await watchDashboard(m2);
  await end(headers);
  const [stream = ""] = await ended;
  const [link = ""] = /http:[^"]+#link[^"]+/.exec(stream) ?? [];
  expect((await signIn(link)).status).toBe(401);
  expect(await statusOf(`${dashboardOf(m2)}/api/tasks`, { headers })).toBe(401);
});

test("after a restart, a session stays valid, its link cannot be reused, and its cookie alone grants no access", async () => {
  const link = await shoal(m2, "dashboard");
  const { headers } = await signIn(link);
  await restartDaemon(m2);
  const tasks = `${dashboardOf(m2)}/api/tasks`;
  await until("the session", async () => (await statusOf(tasks, { headers })) === 200 || null);
  expect((await signIn(link)).status).toBe(401);
  expect(await statusOf(tasks, { headers: { cookie: headers["cookie"] } })).toBe(401);
});

test("idle connections to every port block neither the API socket nor a node", async () => {
  const [pid] = await pidsOf(swarm.storage, m1, "shoald");
  const limits = await must("prlimit", [`--pid=${pid}`, "--nofile", "-oSOFT", "--noheadings"]);
  await must("prlimit", [`--pid=${pid}`, "--nofile=1024:"]);
  const sockets = new Set<Socket>();
  onTestFinished(async () => {
    for (const socket of sockets) socket.destroy();
    await must("prlimit", [`--pid=${pid}`, `--nofile=${limits.trim()}:`]);
  });
  let slowestMs = 0;
  const ping = async () => {
    const started = performance.now();
    expect(await statusOf("http://shoal/_ping", { socketPath: swarm.socket(m1) })).toBe(200);
    slowestMs = Math.max(slowestMs, performance.now() - started);
  };
  const host = addresses.get(m1) ?? "";
  const idle = (port: number) =>
    new Promise<void>((resolve) => {
      const socket = connect({ host, port }, resolve).on("error", () => resolve());
      sockets.add(socket.resume().once("close", () => sockets.delete(socket)));
    });
  for (const port of [2377, 8080, 9323, 5000]) {
    const count = port === 2377 || isLong ? 15_000 : 1_500;
    for (let opened = 0; opened < count; opened += 100) {
      await Promise.all([ping(), ...Array.from({ length: 100 }, () => idle(port))]);
    }
  }
  process.stdout.write(`the slowest /_ping took ${Math.round(slowestMs)} ms\n`);
  // A blocked socket would wait until an idle connection expires, after a minute or more.
  expect(slowestMs).toBeLessThan(5_000);
  const credentials = await credentialsOf(w1);
  expect(await probe(m1, clusterPaths.session, credentials)).toBe(101);
  expect(await statusOf(`http://${host}:9323/metrics`)).toBe(200);
  const log = await swarm.logs(1_000);
  for (const name of ["cluster port", "dashboard", "metrics endpoint", "registry"]) {
    expect(log.split(`the ${name} has reached its connection limit`), name).toHaveLength(2);
  }
}, 120_000);

/** Waits until the tasks of the service run on exactly these machines. */
async function runsOn(service: string, ...machines: string[]): Promise<void> {
  await until(`${service} to run on ${machines.join(", ")}`, async () => {
    const found: string[] = [];
    for (const machine of swarm.machines) {
      const label = [`com.docker.swarm.service.name=${service}`];
      const filters = encodeURIComponent(JSON.stringify({ label }));
      const containers = await swarm.api<unknown[]>(machine, `/containers/json?filters=${filters}`);
      if (containers.length > 0) found.push(machine);
    }
    return found.join() === machines.join() || null;
  });
}

test("node.role changes with promote and demote, and tasks move", async () => {
  for (const role of ["manager", "worker"]) {
    await swarm.docker(
      ...[m1, "service", "create", "-d", "--name", role, "--mode", "global", "--no-resolve-image"],
      ...[
        "--constraint",
        `node.role==${role}`,
        "--stop-grace-period",
        "0s",
        "busybox",
        "sleep",
        "1d",
      ],
    );
  }
  const workers = () => swarm.docker(m1, "node", "ls", "-q", "--filter", "role=worker");
  await runsOn("worker", w1);
  await swarm.docker(m1, "node", "promote", w1);
  expect(await workers()).toBe("");
  // The promoted node's first response as a manager must be complete.
  const firstLogs = await until("the promoted node to manage", async () => {
    const outcome = await swarm.dockerRun(w1, ["service", "logs", "manager"]);
    return outcome.err.includes("not a swarm manager") ? null : outcome;
  });
  expect(firstLogs).toMatchObject({ code: 0, err: "" });
  await runsOn("manager", m1, m2, w1);
  await runsOn("worker");
  await swarm.docker(m1, "node", "demote", w1);
  expect(await workers()).not.toBe("");
  await runsOn("manager", m1, m2);
  await runsOn("worker", w1);
});

interface Credentials {
  readonly cert: string;
  readonly key: string;
}

async function credentialsOf(machine: string): Promise<Credentials> {
  const text = await readFile(fileOf(machine, "data/swarm/certificates/swarm-node.pem"), "utf8");
  const pem = text.match(/-----BEGIN (CERTIFICATE|PRIVATE KEY)-----[^-]+-----END \1-----/g) ?? [];
  return { cert: pem.join("\n"), key: pem.join("\n") };
}

const webSocket = {
  connection: "Upgrade",
  upgrade: "websocket",
  "sec-websocket-version": "13",
  "sec-websocket-key": "c2hvYWwtdGVzdC1rZXktMQ==",
};
const upgrades: Readonly<Record<string, Record<string, string>>> = {
  [clusterPaths.engine]: { connection: "Upgrade", upgrade: "shoal-engine" },
  [clusterPaths.raft]: webSocket,
  [clusterPaths.relay]: webSocket,
  [clusterPaths.session]: webSocket,
};
const open = (machine: string, path: string, credentials: Credentials) =>
  hold(`https://${addresses.get(machine)}:2377${path}`, {
    ...credentials,
    headers: upgrades[path] ?? {},
  });
async function probe(machine: string, path: string, credentials: Credentials): Promise<number> {
  const held = await open(machine, path, credentials);
  held.close();
  return held.status;
}

const { engine, logs, networkCheck, raft, relay } = clusterPaths;
const blobs = `${clusterPaths.blobs}/?name=busybox:latest&platform=linux/${process.arch === "x64" ? "amd64" : process.arch}`;

async function expectRefused(paths: readonly string[], credentials: Credentials): Promise<void> {
  for (const machine of [m1, w1]) {
    for (const path of paths) {
      expect(await probe(machine, path, credentials), `${path} at ${machine}`).toBe(403);
    }
  }
}

test("a demoted manager loses its open connections and its rights, and a removed node all rights", async () => {
  const old = await credentialsOf(m2);
  const [task] = await swarm.running(m1, "worker");
  const held = [
    await open(m1, engine, old),
    await open(w1, engine, old),
    await open(w1, `${logs}?task=${task?.ID}&follow=1&stdout=1`, old),
  ];
  expect(held.map(({ status }) => status)).toEqual([101, 101, 200]);
  const dashboard = await watchDashboard(m2);

  await swarm.docker(m1, "node", "demote", m2);
  await Promise.all([dashboard.ended, ...held.map(({ closed }) => closed)]);
  await expectRefused([engine, logs, networkCheck, raft, relay], old);
  expect(await probe(w1, blobs, old)).toBe(200);

  await swarm.docker(m1, "node", "rm", "--force", m2);
  await until(
    "the worker to hear of it",
    async () => (await probe(w1, blobs, old)) === 403 || null,
    2_000,
  );
  await expectRefused([engine, logs, networkCheck, raft, relay, blobs, clusterPaths.session], old);

  // The worker restarts while its only manager is unresponsive.
  const [manager = Number.NaN] = await pidsOf(swarm.storage, m1, "shoald");
  const current = await credentialsOf(m1);
  process.kill(manager, "SIGSTOP");
  onTestFinished(() => void process.kill(manager, "SIGCONT"));
  await restartDaemon(w1);
  expect(await probe(w1, engine, old)).toBe(403);
  expect(await probe(w1, blobs, old)).toBe(403);
  expect(await probe(w1, engine, current)).toBe(101);
});

test("a worker rejects a node that was removed before those in its summary, and serves other nodes", async () => {
  const token = await swarm.docker(m1, "swarm", "join-token", "-q", "worker");
  const caPem = await readFile(fileOf(m1, "data/swarm/certificates/swarm-root-ca.crt"), "utf8");
  const nodes: (Credentials & { readonly id: string })[] = [];
  for (let count = 0; count < lastRemovedMax + 2; count++) {
    const { csrPem, keyPem: key } = await createNodeKey();
    const { nodeId, certificatePem } = await requestJoin(`${addresses.get(m1)}:2377`, caPem, {
      token,
      csrPem,
      availability: "drain",
      clusterAddress: "127.0.0.1:2377",
      hostname: "",
    });
    nodes.push({ id: nodeId, cert: certificatePem, key });
  }
  const [kept, first, ...others] = nodes;
  if (kept === undefined || first === undefined) throw new Error("no node has joined");
  await swarm.docker(m1, "node", "rm", "--force", first.id, ...others.map(({ id }) => id));
  await until("the worker to hear of the last removal", async () => {
    const state = await readFile(fileOf(w1, "data/swarm/state.json"), "utf8");
    return (state.includes(others.at(-1)?.id ?? "") && !state.includes(first.id)) || null;
  });
  expect(await probe(w1, blobs, first)).toBe(403);
  expect(await probe(w1, blobs, kept)).toBe(200);
});
