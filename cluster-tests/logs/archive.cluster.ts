/**
 * Tests that logs outlive their tasks, with the real Docker CLI on a manager and a worker. With
 * SHOAL_LONG_TESTS=1, there are 20 updates instead of 2, and the rights and the limits are tested too.
 */
import { spawn } from "node:child_process";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { isLong, must, programs, run, until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { checkNumbers, NumberedLines, parseDockerLines } from "../lib/numbered-lines.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("logs", 1, 1);
const logs = new NumberedLines(swarm);
const { manager, docker, shoal } = logs;
const [worker = ""] = swarm.workers;
const rotation = [
  "--log-driver",
  "json-file",
  "--log-opt",
  "max-size=1k",
  "--log-opt",
  "max-file=1",
];
const inStack = (stack: string) => ["--label", `com.docker.stack.namespace=${stack}`];
const archiveOf = (machine: string) => join(swarm.storage, "machines", machine, "data/logs/tasks");
const listFiles = async (machine: string) =>
  (await readdir(archiveOf(machine), { recursive: true })).filter((name) => name.includes(".log"));

/** Waits until the service has `count` running tasks that are not in `known`, and each has printed a line. */
async function waitForNewTasks(service: string, count: number, known: Set<string>): Promise<void> {
  const tasks = await until(`${count} new tasks of ${service}`, async () => {
    const fresh = (await swarm.running(manager, service)).filter(({ ID }) => !known.has(ID));
    return fresh.length === count ? fresh : null;
  });
  for (const { ID } of tasks) {
    await until("a line", async () => (await docker("service", "logs", "-n1", ID)) || null);
    known.add(ID);
  }
}

async function waitUntilRemoved(service: string): Promise<void> {
  const filter = `label=com.docker.swarm.service.name=${service}`;
  for (const machine of swarm.machines) {
    await until(`the containers of ${service} to be removed`, async () => {
      return (await swarm.docker(machine, "ps", "-aq", "--filter", filter)) === "" || null;
    });
  }
}

/** Freezes a daemon until the monitors have rotated several files, and then kills it. */
async function killDuringRotation(machine: string): Promise<void> {
  const [pid = Number.NaN] = await pidsOf(swarm.storage, machine, "shoald");
  process.kill(pid, "SIGSTOP");
  const before = (await listFiles(machine)).length;
  await until(
    "rotations",
    async () => (await listFiles(machine)).length >= before + 3 || null,
  ).finally(() => kill([pid]));
  await until("a new daemon", async () => {
    const [current] = await pidsOf(swarm.storage, machine, "shoald");
    return (current !== undefined && current !== pid) || null;
  });
  await swarm.answers(machine);
  await swarm.allReady(manager);
}

test("each line is found once after updates, rotation, killed daemons and a scale to zero", async () => {
  const tasks = new Set<string>();
  await docker("swarm", "update", "--task-history-limit", "1");
  const spread = ["--replicas", "2", "--replicas-max-per-node", "1", "--update-parallelism", "0"];
  await logs.create("count", ...spread, ...rotation, ...inStack("shop"));
  await waitForNewTasks("count", 2, tasks);
  for (let update = 1; update <= (isLong ? 20 : 2); update++) {
    await docker("service", "update", "-d", "--force", "count");
    await waitForNewTasks("count", 2, tasks);
    if (update % 10 === 1) await killDuringRotation(worker);
    if (update % 10 === 5) await killDuringRotation(manager);
  }
  await docker("service", "scale", "-d", "count=0");
  await waitUntilRemoved("count");
  await until("no tasks", async () => (await swarm.tasks(manager, "count")).length === 0 || null);

  const all = [...tasks].sort();
  expect(await logs.readWithDocker("count")).toEqual([]);
  expect(checkNumbers(await logs.readWithDocker("count", "--since", "1h"))).toEqual(all);
  expect(await logs.readWithDocker("count", "--since", "1h", "-n1")).toHaveLength(all.length);

  await docker("service", "rm", "count");
  const { code, lines } = await logs.search("--stack", "shop");
  expect([code, checkNumbers(lines)]).toEqual([0, all]);
  expect(lines.map(({ Time }) => Time)).toEqual(lines.map(({ Time }) => Time).sort());
  expect((await logs.search("count", "--tail", "5")).lines).toEqual(lines.slice(-5));
  const ends = await shoal("logs", "count", "-i", "--grep", "^END \\d+$");
  expect(ends.out.match(/^count\.[12]\.\w{12}@logs-[mw]1 +\| end \d+$/gm)).toHaveLength(all.length);
  expect((await shoal("logs", "count")).out.split("\n")).toHaveLength(lines.length + 1);

  expect((await shoal("logs", "count", "--since", "1m", "--until", "2m")).err).toContain("earlier");
  expect(await shoal("logs", "rm", "--stack", "shop")).toMatchObject({ code: 0, err: "" });
  expect((await logs.search("count")).err).toContain("service count not found");
  expect(await listFiles(worker)).toEqual([]);
}, 600_000);

test.runIf(isLong)(
  "a followed log has each line once through an update and a killed daemon",
  async () => {
    const tasks = new Set<string>();
    await logs.create("live", "--constraint", "node.role==worker", ...rotation);
    await waitForNewTasks("live", 1, tasks);
    const args = ["service", "logs", "-f", "--no-trunc", "--since", "1h", "live"];
    const env = { ...process.env, ...swarm.dockerEnvironment(manager) };
    const follower = spawn("docker", args, { env, stdio: ["ignore", "pipe", "inherit"] });
    onTestFinished(() => void follower.kill());
    let out = "";
    follower.stdout.on("data", (chunk) => {
      out += chunk;
    });
    await until("a followed line", async () => out || null);
    await killDuringRotation(worker);
    await docker("service", "update", "-d", "--force", "live");
    await waitForNewTasks("live", 1, tasks);
    await docker("service", "scale", "-d", "live=0");
    await until("both ends", async () => out.match(/ end \d+\n/g)?.length === 2 || null);
    expect(checkNumbers(parseDockerLines(out))).toEqual([...tasks].sort());
  },
);

test.runIf(isLong)(
  "a user reads only the logs of own stacks, and not those of an earlier stack of that name",
  async () => {
    const contextOf = async (name: string, stack: string) => {
      await shoal("user", "create", name, "--role", "deployer", "--stack", stack);
      const file = join(swarm.storage, `${name}.tar`);
      const script = '"$0" user context "$1" > "$2" && docker context import "$1" "$2"';
      const env = swarm.dockerEnvironment(manager);
      await must("sh", ["-c", script, join(programs, "shoal"), name, file], { env });
      return (...args: string[]) =>
        run(join(programs, "shoal"), ["--context", name, ...args], {
          env: { ...env, DOCKER_HOST: "" },
        });
    };
    const [ana, ben] = [await contextOf("ana", "blog"), await contextOf("ben", "wiki")];
    const tasks = new Set<string>();
    await logs.create("blog_web", ...inStack("blog"));
    await waitForNewTasks("blog_web", 1, tasks);
    const [first = ""] = tasks;
    expect((await ana("logs", "blog_web")).out).toContain("| line 1\n");
    expect(await ben("logs")).toMatchObject({ code: 0, out: "" });
    await docker("service", "rm", "blog_web");
    await waitUntilRemoved("blog_web");

    expect((await ana("logs", "--stack", "blog")).out).toContain("| end ");
    expect((await ben("logs", "--task", first)).err).toContain(`task ${first} not found`);
    for (const args of [[], ["--node", worker], ["--grep", "line"]]) {
      expect(await ben("logs", ...args)).toMatchObject({ code: 0, out: "" });
    }
    expect((await ben("logs", "--stack", "blog")).err).toContain("permission denied");
    expect((await ben("logs", "--grep", ".", "blog_web")).err).toContain("blog_web not found");
    expect((await ben("logs", "rm", "--all")).out).toContain("Removed 0 archived files");

    await shoal("user", "update", "ben", "--stack-add", "blog");
    await logs.create("blog_web", ...inStack("blog"));
    await waitForNewTasks("blog_web", 1, tasks);
    const listTasks = async (user: typeof ana) => {
      const { out } = await user("logs", "--stack", "blog", "--format", "{{.TaskID}}");
      return [...new Set(out.trim().split("\n"))];
    };
    expect(await listTasks(ana)).toEqual([...tasks]);
    expect(await listTasks(ben)).toEqual([...tasks].slice(1));
    await docker("service", "rm", "blog_web");
  },
);

test.runIf(isLong)(
  "terminals and other drivers are archived, and shoal.logs=off is not",
  async () => {
    const services = {
      tty: ["--tty"],
      packed: ["--log-driver", "local", "--log-opt", "max-size=1k", "--log-opt", "max-file=2"],
      buffered: ["--log-opt", "mode=non-blocking", ...rotation],
      private: ["--label", "shoal.logs=off"],
    };
    for (const [name, flags] of Object.entries(services)) await logs.create(name, ...flags);
    for (const name of Object.keys(services)) {
      await until(`lines of ${name}`, async () => (await logs.search(name)).lines[60] ?? null);
      await docker("service", "rm", name);
      await waitUntilRemoved(name);
      const { lines } = await logs.search(name);
      expect(checkNumbers(lines), name).toHaveLength(name === "private" ? 0 : 1);
    }
  },
);

test.runIf(isLong)(
  "a service that writes much displaces only its own logs, until all expire",
  async () => {
    expect((await shoal("swarm", "update", "--log-space", "lots")).err).toContain("at least 1m");
    expect((await shoal("swarm", "update", "--log-space", "3m")).code).toBe(0);
    const onWorker = ["--constraint", "node.role==worker"];
    await logs.create("quiet", ...onWorker);
    await waitForNewTasks("quiet", 1, new Set());
    await docker("service", "rm", "quiet");
    const noise = "head -c 10000000 /dev/urandom | base64; echo done; sleep 1d";
    const flags = [
      "--log-driver",
      "json-file",
      "--log-opt",
      "max-size=1m",
      "--log-opt",
      "max-file=20",
      "--init",
      ...onWorker,
    ];
    await docker(
      "service",
      "create",
      "-d",
      "--no-resolve-image",
      "--name",
      "loud",
      ...flags,
      "busybox",
      "sh",
      "-c",
      noise,
    );
    const findEnd = async () => (await logs.search("loud", "--grep", "^done$")).lines[0] ?? null;
    await until("the noise", findEnd);
    await docker("service", "rm", "loud");
    await waitUntilRemoved("loud");
    const archivedBytes = async () => {
      const [node] = JSON.parse((await shoal("node", "df", "--format", "json", worker)).out);
      return node.Disk.Used.archive as number;
    };
    await until(
      "the archive to shrink",
      async () => (await archivedBytes()) < 3 * 1024 ** 2 || null,
    );
    expect(await archivedBytes()).toBeGreaterThan(1024 ** 2);
    expect(await findEnd()).not.toBeNull();
    expect(checkNumbers((await logs.search("quiet")).lines)).toHaveLength(1);

    await shoal("swarm", "update", "--log-retention", "1s");
    await until("expiry", async () => (await readdir(archiveOf(worker))).length === 0 || null);
    expect(await readFile(join(archiveOf(worker), "../settings.json"), "utf8")).toContain(":1000,");
  },
);
