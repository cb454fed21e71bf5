/**
 * Verifies that the tasks of an exclusive service never write to a shared file at the same time.
 * Each task appends its ID to one file on the host, which all three managers can reach.
 * `script/test --long` adds the slower faults, and `EXCLUSIVE_LEASE=30` sets the lease in seconds.
 */
import { mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { isLong, programs, run, until } from "../lib/command.ts";
import { pidsOf } from "../lib/kill.ts";
import { Services } from "../lib/services.ts";
import { Swarm } from "../lib/swarm.ts";

const leaseSeconds = Number(process.env["EXCLUSIVE_LEASE"] ?? 10);
const failoverMsMax = 30_000 + 2_500 * leaseSeconds;
const testOptions = { timeout: 60_000 + 2 * failoverMsMax };

const swarm = new Swarm("sole", 3, 0);
const shared = join(swarm.storage, "shared");
let serviceCount = 0;

beforeAll(async () => {
  await swarm.make();
  await swarm.loadBusybox();
  await mkdir(shared);
}, 180_000);
afterEach(async () => {
  await swarm.machine("heal");
});
afterAll(() => swarm.destroy(), 180_000);

/** Returns the task IDs in the order in which they wrote, without consecutive repetitions. */
async function readWriters(name: string): Promise<readonly string[]> {
  const lines = (await readFile(join(shared, name), "utf8").catch(() => "")).split("\n");
  return lines.slice(0, -1).filter((id, index) => id !== lines[index - 1]);
}

async function untilWriters(name: string, count: number): Promise<void> {
  const hasCount = async () => (await readWriters(name)).length >= count || null;
  await until(`${count} tasks of ${name} to have written`, hasCount, failoverMsMax);
}

/** Starts a writer on `host` that ignores its stop signal, and then allows it on every node. */
async function startWriter(services: Services, mode: string, host: string): Promise<string> {
  const name = `writer${++serviceCount}`;
  const constraint = `node.hostname==${host}`;
  const flags = [
    ...["--label", `shoal.exclusive=${mode}`, "--constraint", constraint],
    ...["--mount", `type=bind,source=${shared},target=/shared`, "--env", "ID={{.Task.ID}}"],
    ...["--stop-grace-period", "1s", "--restart-delay", "100ms"],
  ];
  const script = `while :; do echo $ID >> /shared/${name}; sleep 0.05; done`;
  await services.create(name, flags, "sh", "-c", script);
  await services.settled(name, 1);
  await services.update(name, "--constraint-rm", constraint);
  await untilWriters(name, 1);
  return name;
}

/** Waits for a healthy swarm, and returns its leader and its followers. */
async function findRoles(): Promise<{ leader: string; follower: string; observer: string }> {
  const leader = await until(
    "a leader and three ready nodes",
    async () => {
      const views = await Promise.all(swarm.managers.map((manager) => swarm.nodes(manager)));
      const isReady = views.flat().every(({ Status }) => Status.State === "ready");
      return isReady ? await swarm.leader(swarm.managers[0] ?? "") : null;
    },
    60_000,
  );
  const [follower = "", observer = ""] = swarm.managers.filter((manager) => manager !== leader);
  return { leader, follower, observer };
}

function shoal(machine: string, ...args: string[]) {
  return run(`${programs}/shoal`, args, { env: swarm.dockerEnvironment(machine) });
}

async function signalDaemon(machine: string, signal: NodeJS.Signals): Promise<number> {
  const [pid = Number.NaN] = await pidsOf(swarm.storage, machine, "shoald");
  expect(pid).toBeGreaterThan(0);
  process.kill(pid, signal);
  return pid;
}

interface Fault {
  readonly name: string;
  readonly target: "leader" | "follower";
  readonly isSlow?: true;
  /** Injects the fault. The result undoes whatever `shoal machine heal` does not. */
  inject(host: string, leader: string): Promise<(() => unknown) | undefined>;
}

const network = (kind: string) => async (host: string) => {
  await swarm.machine("fault", host, kind);
  return undefined;
};

const faults: readonly Fault[] = [
  {
    name: "the daemon of the leader, which runs the task, is stopped",
    target: "leader",
    async inject(host) {
      const pid = await signalDaemon(host, "SIGSTOP");
      return () => process.kill(pid, "SIGCONT");
    },
  },
  {
    name: "the node is partitioned",
    target: "follower",
    isSlow: true,
    inject: network("partition"),
  },
  {
    name: "the node receives nothing",
    target: "follower",
    isSlow: true,
    inject: network("one-way"),
  },
  {
    name: "the leader is partitioned together with the task",
    target: "leader",
    isSlow: true,
    inject: network("partition"),
  },
  {
    name: "the daemon is killed and cannot restart",
    target: "follower",
    isSlow: true,
    async inject(host) {
      // The machine restarts its daemon immediately, so stop the new process as well.
      const killed = await signalDaemon(host, "SIGKILL");
      const pid = await until("a new daemon", async () => {
        const pids = await pidsOf(swarm.storage, host, "shoald");
        return pids.find((other) => other !== killed) ?? null;
      });
      process.kill(pid, "SIGSTOP");
      return () => process.kill(pid, "SIGCONT");
    },
  },
  {
    name: "the leader restarts while it waits for the lease",
    target: "follower",
    isSlow: true,
    async inject(host, leader) {
      await swarm.machine("fault", host, "partition");
      await swarm.nodeIs(leader, host, "down");
      await signalDaemon(leader, "SIGKILL");
      return undefined;
    },
  },
];

for (const { name: fault, target, inject, isSlow } of faults) {
  test.runIf(isLong || isSlow !== true)(
    `a task stops before its replacement starts when ${fault}`,
    testOptions,
    async () => {
      const roles = await findRoles();
      const services = new Services(swarm, roles.observer);
      const name = await startWriter(services, `${leaseSeconds}s`, roles[target]);
      const injectedAt = performance.now();
      const undo = await inject(roles[target], roles.leader);
      try {
        await untilWriters(name, 2);
      } finally {
        undo?.();
      }
      expect(performance.now() - injectedAt).toBeGreaterThan(leaseSeconds * 1_000);
      await swarm.machine("heal");
      await findRoles();
      const [replacement] = await services.settled(name, 1);
      const original = (await services.rows(name)).find(({ ID }) => ID !== replacement?.ID);
      expect(original?.Status.Err).toContain("lease expired");
      await services.remove(name);
      await services.containersGone(name);
      expect(await readWriters(name)).toEqual([original?.ID, replacement?.ID]);
    },
  );
}

test("a task without a lease is replaced only after its node is fenced", testOptions, async () => {
  const { leader, follower } = await findRoles();
  const services = new Services(swarm, leader);
  const name = await startWriter(services, "wait", follower);
  expect((await shoal(leader, "node", "fence", follower)).err).toContain("it is ready");

  await swarm.machine("fault", follower, "partition");
  const advice = `run "shoal node fence ${follower}"`;
  await services.until(name, advice, (rows) => rows[0]?.Status.Err?.includes(advice) || null);
  expect(await services.docker("service", "ps", "--no-trunc", name)).toContain(advice);
  expect((await shoal(leader, "service", "explain", name)).out).toContain(advice);
  await swarm.machine("kill", follower);
  const [original = "", ...others] = await readWriters(name);
  expect(others).toEqual([]);

  expect((await shoal(leader, "node", "fence", follower)).out).toContain(original);
  const [replacement] = await services.settled(name, 1);
  await untilWriters(name, 2);
  expect(await readWriters(name)).toEqual([original, replacement?.ID]);
});
