/**
 * Verifies that common failures do not stop healthy containers or silently abandon their data. Uses
 * one manager and two workers, which are partitioned, restarted, shut down and powered off.
 */
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { programs, run, until } from "../lib/command.ts";
import { pidsOf } from "../lib/kill.ts";
import { Services } from "../lib/services.ts";
import { type ApiTask, Swarm, webCommand } from "../lib/swarm.ts";

const swarm = new Swarm("calm", 1, 2);
const services = new Services(swarm);
const { manager } = services;
const onWorkers = ["--constraint", "node.role==worker", "--restart-delay", "100ms"];
let addresses: ReadonlyMap<string, string>;

beforeAll(async () => {
  await swarm.make();
  await swarm.loadBusybox();
  addresses = await swarm.addresses();
});
afterEach(async () => {
  await swarm.machine("heal");
  await swarm.allReady(manager);
  await services.remove(...(await services.docker("service", "ls", "-q")).split("\n"));
});
afterAll(() => swarm.destroy());

/** Waits for the service's only task, and returns it with its worker and the other worker. */
async function placed(name: string): Promise<{ task: ApiTask; home: string; other: string }> {
  const [task] = await services.settled(name, 1);
  const [home = ""] = await services.runsOn(name);
  if (task === undefined) throw new Error(`${name} has no task`);
  return { task, home, other: swarm.workers.find((worker) => worker !== home) ?? "" };
}

/** Returns the hostname of the container that serves the manager's published port. */
async function servedBy(port: number): Promise<string> {
  const url = `http://${addresses.get(manager)}:${port}/`;
  return (await run("curl", ["-s", "--noproxy", "*", "-m", "1", url])).out.trim();
}

async function untilServedBy(port: number, task: ApiTask): Promise<void> {
  await until(`task ${task.ID} to serve`, async () =>
    (await servedBy(port)) === task.ID ? true : null,
  );
}

async function stateOf(machine: string): Promise<string | undefined> {
  const nodes = await swarm.nodes(manager);
  return nodes.find(({ Description }) => Description.Hostname === machine)?.Status.State;
}

function createWeb(port: number): Promise<string> {
  const flags = [...onWorkers, "--hostname", "{{.Task.ID}}", "--publish", `${port}:80`];
  return services.create("web", flags, ...webCommand);
}

test("the original container serves again after a partition, but not after a power cut", async () => {
  await createWeb(8001);
  const { task, home, other } = await placed("web");
  await swarm.machine("fault", home, "partition");
  await services.placedOn("web", [other]);
  await untilServedBy(8001, (await placed("web")).task);
  await swarm.machine("heal");
  await services.placedOn("web", [home]);
  await untilServedBy(8001, task);

  await swarm.machine("kill", home);
  await services.placedOn("web", [other], 40_000);
  const replacement = (await placed("web")).task;
  await swarm.machine("start", home);
  await swarm.nodeIs(manager, home, "ready");
  expect((await placed("web")).task.ID).toBe(replacement.ID);
  expect(await servedBy(8001)).toBe(replacement.ID);
});

test("a stopped daemon's task stays in service, unless its host is shut down", async () => {
  await createWeb(8002);
  const { task, home, other } = await placed("web");
  const [daemon = Number.NaN] = await pidsOf(swarm.storage, home, "shoald");
  expect(daemon).toBeGreaterThan(0);
  // The machine restarts its daemon immediately, so block the new daemon from reaching the manager.
  await swarm.machine("ssh", home, "nft", blockNewSessions);
  process.kill(daemon, "SIGTERM");
  await until("the stop notice", async () => (await stateOf(home)) === "disconnected" || null);
  // Wait until another node is marked down, which proves that the normal timeout has passed.
  await swarm.machine("fault", other, "partition");
  await swarm.nodeIs(manager, other, "down");
  expect(await servedBy(8002)).toBe(task.ID);
  await swarm.machine("ssh", home, "nft", "delete table ip hold");
  await swarm.machine("heal");
  await swarm.allReady(manager);
  expect((await services.rows("web")).map(({ ID }) => ID)).toEqual([task.ID]);

  await swarm.machine("stop", home);
  await services.placedOn("web", [other]);
  await swarm.machine("start", home);
});
const blockNewSessions =
  "'add table ip hold; add chain ip hold out { type filter hook output priority 0; }; " +
  "add rule ip hold out tcp dport 2377 tcp flags == syn drop'";

test("a database waits for its node, and reports where its data is when it moves", async () => {
  const script = "[ -e /data/rows ] && echo found || echo empty; touch /data/rows; exec sleep 1d";
  const volume = ["--mount", "type=volume,source=db,target=/data"];
  await services.create("db", [...onWorkers, ...volume], "sh", "-c", script);
  const { home, other } = await placed("db");
  await services.create("load", ["--replicas", "2", "--constraint", `node.hostname==${home}`]);
  await services.settled("load", 2);
  await services.update("db", "--force", "--update-monitor", "1ms");
  await services.printed("db", /found/);

  const since = String(Math.floor(Date.now() / 1_000));
  await swarm.machine("fault", home, "partition");
  const waiting = `waiting for node ${home}, which has volume db, for up to 5m0s`;
  await services.until(
    "db",
    waiting,
    (rows) => (rows.some(({ Status }) => Status.Err?.startsWith(waiting)) ? true : null),
    40_000,
  );
  const shoal = (...args: string[]) =>
    run(`${programs}/shoal`, args, { env: swarm.dockerEnvironment(manager) });
  expect(await shoal("swarm", "update", "--data-wait", "1s")).toMatchObject({ code: 0 });
  await services.placedOn("db", [other]);

  const notice = `data left on node ${home}`;
  expect(await services.docker("service", "ps", "db")).toContain(notice);
  expect((await shoal("service", "explain", "db")).out).toContain(notice);
  const now = String(Date.now() / 1_000);
  const filter = ["--filter", "event=data_left", "--since", since, "--until", now];
  expect(await services.docker("events", ...filter)).toContain(notice);
});

test("docker info reports a mass outage, which stops no container", async () => {
  await services.create("all", [...onWorkers, "--replicas", "4"]);
  const before = (await services.settled("all", 4)).map(({ ID }) => ID);
  await swarm.machine("fault", manager, "partition");
  const warning = "2 of 3 nodes fell silent together";
  const info = async () => (await swarm.dockerRun(manager, ["info"])).err;
  await until("the warning", async () => (await info()).includes(warning) || null, 40_000);
  await swarm.machine("heal");
  await swarm.allReady(manager);
  await services.until("all", "its original tasks", (rows) => {
    const serving = rows.filter(({ DesiredState }) => DesiredState === "running");
    return serving.map(({ ID }) => ID).join() === before.join() || null;
  });
  expect(await info()).not.toContain(warning);
});
