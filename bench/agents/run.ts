/**
 * Benchmarks three real managers with thousands of real agents that run no containers. The agents
 * join, run tasks and go through a leader failover.
 */
import { availableParallelism, loadavg } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { until } from "../../cluster-tests/lib/command.ts";
import { runMain } from "../../cluster-tests/lib/run-main.ts";
import { Hosts } from "./hosts.ts";
import { Managers } from "./managers.ts";

const lookMs = 250;
const progressMs = 5_000;
/** The delay before measuring an idle manager, and the duration of that measurement. */
const settleMs = 5_000;
const idleMs = 10_000;
/** The number of replicas of the service that is created after the leader is killed. */
const laterTasks = 100;

interface Size {
  readonly agents: number;
  readonly tasks: number;
  readonly replicas: number;
  readonly minutes: number;
}

const managers = new Managers();
const hosts = new Hosts();
const ending = new AbortController();

function readSize(): Size {
  const { values } = parseArgs({
    options: {
      agents: { type: "string", default: "5000" },
      tasks: { type: "string", default: "100000" },
      replicas: { type: "string", default: "1000" },
      minutes: { type: "string", default: "30" },
    },
  });
  const count = (name: keyof Size): number => {
    if (/^[1-9]\d*$/.test(values[name])) return Number(values[name]);
    throw new Error(`--${name} is "${values[name]}": it must be a whole number above 0`);
  };
  return {
    agents: count("agents"),
    tasks: count("tasks"),
    replicas: count("replicas"),
    minutes: count("minutes"),
  };
}

function print(name: string, value: string | number): void {
  process.stdout.write(`${name.padEnd(36)} ${value}\n`);
}

function since(begun: number): string {
  return `${((Date.now() - begun) / 1000).toFixed(1)} s`;
}

/** Waits until `count` reaches `goal`, and prints the progress. */
async function reach(
  what: string,
  goal: number,
  count: () => number | Promise<number>,
): Promise<void> {
  let toldAt = Date.now();
  for (let now = await count(); now < goal; now = await count()) {
    ending.signal.throwIfAborted();
    if (Date.now() - toldAt >= progressMs) {
      toldAt = Date.now();
      const sessions = `${hosts.count("sessions")} sessions of ${hosts.count("dials")} dials`;
      process.stderr.write(
        `  ${what}: ${now} of ${goal} (${sessions}, ${managers.declaredDown.size} down)\n`,
      );
    }
    await sleep(lookMs);
  }
}

async function createService(name: string, replicas: number): Promise<void> {
  ending.signal.throwIfAborted();
  await until(`service ${name} to be written`, () => managers.createService(name, replicas));
}

/** Checks the agents first, because a manager has to read every task to count them. */
async function allRun(tasks: number): Promise<void> {
  await reach("tasks started", tasks, () => hosts.count("started"));
  await reach("tasks on record", tasks, () => until("a count of tasks", () => managers.running()));
}

async function printCosts(): Promise<void> {
  await sleep(settleMs);
  for (const [name, cost] of await managers.costs(idleMs)) print(name, cost);
}

/** Returns true if no live node was marked down and no task was replaced. */
async function measure({ agents, tasks, replicas }: Size): Promise<boolean> {
  const { addresses, token } = await managers.make();
  const joinedFrom = Date.now();
  hosts.join(agents, addresses, token);
  await reach("agents joined", agents, () => hosts.count("connected"));
  print(`${agents} agents joined`, since(joinedFrom));

  const createdFrom = Date.now();
  const createAll = async (): Promise<void> => {
    for (let made = 0; made < tasks; made += replicas) {
      await createService(`service-${made / replicas}`, Math.min(replicas, tasks - made));
    }
  };
  await Promise.all([createAll(), allRun(tasks)]);
  print(`${tasks} tasks run`, since(createdFrom));
  await printCosts();
  print("sessions lost so far", hosts.count("sessions") - agents);

  const leader = await managers.leader();
  hosts.countAnew();
  const dialsBefore = hosts.count("dials");
  const cpuBefore = await managers.cpuSeconds(leader);
  const killedAt = await managers.kill(leader);
  await createService("first-write", 0);
  print("leader killed: first write", since(killedAt));
  await reach("sessions back", agents, () => hosts.count("connected"));
  print("leader killed: all sessions back", since(killedAt));
  const cpuSeconds = (await managers.cpuSeconds(leader)) - cpuBefore;
  print("leader killed: CPU of the managers", `${cpuSeconds.toFixed(1)} s`);
  print("leader killed: new connections", hosts.count("dials") - dialsBefore);

  const laterFrom = Date.now();
  await createService("later", laterTasks);
  await allRun(tasks + laterTasks);
  print(`a new service's ${laterTasks} tasks run`, since(laterFrom));
  await printCosts();
  // The dead leader must be reported as down. Otherwise the events prove nothing.
  await reach("dead leader declared down", 1, () => Number(managers.declaredDown.has(leader)));
  const wronglyDown = managers.declaredDown.size - 1;
  const replaced = hosts.count("started") - tasks - laterTasks;
  print("nodes wrongly declared down", wronglyDown);
  print("tasks replaced", replaced);
  return wronglyDown === 0 && replaced === 0;
}

runMain("bench agents", async () => {
  const size = readSize();
  const end = (why: string): void => ending.abort(new Error(why));
  setTimeout(() => end(`not done in ${size.minutes} minutes`), size.minutes * 60_000).unref();
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"])
    process.on(signal, () => end(`ended by ${signal}`));
  print(
    "processors, load average before",
    `${availableParallelism()}, ${loadavg()[0]?.toFixed(2)}`,
  );
  try {
    return (await managers.swarm.explained(() => measure(size))) ? 0 : 1;
  } finally {
    hosts.stop();
    await managers.swarm.destroy();
  }
});
