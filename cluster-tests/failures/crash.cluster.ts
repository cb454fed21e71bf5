/**
 * Verifies that nothing is lost when shoald, shoal-core or both are killed at random times while
 * services are created, scaled and removed. Each of three nodes gets one kind of kill. Afterward,
 * the test compares the store, the engines, the kernel state and the exit codes.
 */

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { expect, test } from "vitest";
import { createRandom } from "../../sim/random.ts";
import { testSeed, until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { isFullSize } from "../lib/matrix.ts";
import type { ApiTask } from "../lib/swarm.ts";
import { testSwarm } from "../lib/test-swarm.ts";

/** The number of kills of each kind. */
const kills = isFullSize ? 40 : 8;
/** The maximum random delay before a kill. */
const pauseMsMax = 1_500;

const pauses = createRandom(testSeed, "pauses");
const swarm = testSwarm("crash", 1, 3);

interface Container {
  readonly Id: string;
  readonly State: string;
  readonly Labels: Readonly<Record<string, string>>;
}

test(`${kills} kills each of shoald, of shoal-core and of both`, async () => {
  const [m1 = ""] = swarm.managers;
  const victims = [
    { machine: swarm.workers[0] ?? "", programs: ["shoald"] as const },
    { machine: swarm.workers[1] ?? "", programs: ["core"] as const },
    { machine: swarm.workers[2] ?? "", programs: ["shoald", "core"] as const },
  ];
  const network = ["-d", "overlay", "--subnet", "10.210.0.0/16", "front"];
  await swarm.docker(m1, "network", "create", ...network);
  let killing = true;
  const killers = victims.map(({ machine, programs }) => killAgainAndAgain(machine, programs));
  const everyone = Promise.all(killers).finally(() => {
    killing = false;
  });
  const codes = new Map<string, number>();
  await swarm.explained(() => Promise.all([everyone, changeServices(m1, codes, () => killing)]));

  // Every desired task runs exactly once, and nothing else runs.
  const services = await swarm.api<{ Spec: { Name: string } }[]>(m1, "/services");
  for (const { Spec } of services) {
    if (Spec.Name.startsWith("s")) await swarm.converged(m1, Spec.Name, 5, { timeoutMs: 60_000 });
    else await checkExits(m1, Spec.Name, codes.get(Spec.Name) ?? -1);
  }
  await until(
    "every engine to hold exactly the tasks of the books",
    async () => ((await enginesHoldTheTasks(m1)) ? true : null),
    60_000,
  );
  // Many tasks must have exited on their own, or the check above proves nothing. The number of
  // tasks that managers stopped depends on how long the daemons were down.
  expect(ends.own).toBeGreaterThan(kills);
  const live = (await swarm.api<ApiTask[]>(m1, "/tasks")).filter(
    (task) => task.Status.State === "running",
  );
  const addresses = live.flatMap(
    (task) => task.NetworksAttachments?.flatMap((one) => one.Addresses) ?? [],
  );
  expect(addresses.length).toBe(live.length);
  expect(new Set(addresses).size).toBe(addresses.length);

  for (const { Spec } of services) await swarm.docker(m1, "service", "rm", Spec.Name);
  await until(
    "every container to be gone",
    async () => ((await workersAreEmpty()) ? true : null),
    60_000,
  );
}, 900_000);

async function killAgainAndAgain(
  machine: string,
  programs: readonly ("shoald" | "core")[],
): Promise<void> {
  const random = createRandom(testSeed, programs.join());
  for (let count = 0; count < kills; count += 1) {
    await new Promise((next) => setTimeout(next, random.below(pauseMsMax)));
    // Wait for the processes, so that every kill has a target.
    const pids = await until(
      `a living ${programs.join(" and ")} on ${machine}`,
      async () => {
        const found = await Promise.all(
          programs.map((program) => pidsOf(swarm.storage, machine, program)),
        );
        return found.every((one) => one.length > 0) ? found.flat() : null;
      },
      60_000,
    );
    kill(pids);
    // Wait for the daemon and core to recover before the next kill. A node that is never up has no
    // tasks to lose.
    await swarm.answers(machine);
  }
}

/**
 * Creates, scales and removes services. Some exit on their own, with a code that is recorded in
 * `codes`.
 */
async function changeServices(
  manager: string,
  codes: Map<string, number>,
  isWanted: () => boolean,
): Promise<void> {
  const create = ["service", "create", "-d", "--no-resolve-image", "--replicas", "3"];
  const onWorkers = ["--constraint", "node.role==worker"];
  const lasting = ["--restart-delay", "100ms", "--stop-signal", "SIGKILL", "--network", "front"];
  const ending = ["--restart-condition", "none"];
  for (let round = 0; isWanted(); round += 1) {
    const [name, exits] = [`s${round}`, `exit${round}`];
    const code = 1 + (round % 100);
    await swarm.docker(
      manager,
      ...[...create, ...onWorkers, ...lasting, "--name", name, "busybox", "sleep", "1d"],
    );
    await swarm.docker(
      manager,
      ...[...create, ...onWorkers, ...ending, "--name", exits],
      ...["busybox", "sh", "-c", `sleep 0.3; exit ${code}`],
    );
    codes.set(exits, code);
    await new Promise((next) => setTimeout(next, pauses.below(800)));
    await swarm.docker(manager, "service", "scale", "-d", `${name}=5`);
    await new Promise((next) => setTimeout(next, pauses.below(800)));
    if (round >= 2) await swarm.docker(manager, "service", "rm", `s${round - 2}`);
    if (round >= 6) {
      const old = `exit${round - 6}`;
      await checkExits(manager, old, codes.get(old) ?? -1);
      await swarm.docker(manager, "service", "rm", old);
    }
  }
}

/** Returns true if running tasks and containers correspond one to one. */
async function enginesHoldTheTasks(manager: string): Promise<boolean> {
  const tasks = await swarm.api<ApiTask[]>(manager, "/tasks");
  const running = new Set(
    tasks.filter((task) => task.Status.State === "running").map((task) => task.ID),
  );
  const seen = new Set<string>();
  for (const machine of swarm.workers) {
    for (const { Labels } of await swarm.api<Container[]>(machine, "/containers/json")) {
      const id = Labels["com.docker.swarm.task.id"] ?? "";
      if (!running.has(id) || seen.has(id)) return false;
      seen.add(id);
    }
  }
  return seen.size === running.size;
}

/** Returns true if no container, container cgroup or overlay sandbox remains on any node. */
async function workersAreEmpty(): Promise<boolean> {
  for (const machine of swarm.workers) {
    const containers = await swarm.api<Container[]>(machine, "/containers/json?all=true");
    if (containers.length > 0) return false;
    const sandboxes = await swarm.machine("ssh", machine, "ls", "/run/shoal/netns");
    if (sandboxes.trim() !== "") return false;
    // The pattern must have no spaces, because the arguments are joined for the node's shell.
    const pattern = `/sys/fs/cgroup/memory/shoal-machines/*/${machine}/containers/*/`;
    const groups = await swarm.machine("ssh", machine, `ls -d ${pattern} 2>/dev/null | wc -l`);
    if (groups.trim() !== "0") return false;
  }
  return true;
}

test("a followed log continues without missing or duplicate lines after its node's daemon is killed", async () => {
  const [m1 = ""] = swarm.managers;
  const [w1 = ""] = swarm.workers;
  const counts = "i=0; while :; do i=$((i+1)); echo line $i; sleep 0.1; done";
  const where = ["--constraint", `node.hostname==${w1}`];
  await swarm.docker(
    m1,
    ...["service", "create", "-d", "--no-resolve-image", "--name", "counts", ...where],
    ...["busybox", "sh", "-c", counts],
  );
  const follower = spawn("docker", ["service", "logs", "-f", "counts"], {
    env: { ...process.env, ...swarm.dockerEnvironment(m1) },
  });
  // Track lines per task, because a node that is silent for 3 s is marked down and its task is
  // replaced.
  const heard = new Map<string, number[]>();
  let total = 0;
  createInterface(follower.stdout).on("line", (text) => {
    const [, task = "", line = ""] = /^(\S+) +\| line (\d+)$/.exec(text) ?? [text];
    heard.set(task, [...(heard.get(task) ?? []), Number(line)]);
    total += 1;
  });
  try {
    const more = async (count: number) => {
      const wanted = total + count;
      await until(`${count} more lines`, async () => (total >= wanted ? true : null));
    };
    await more(10);
    kill(await pidsOf(swarm.storage, w1, "shoald"));
    await more(60);
  } finally {
    follower.kill("SIGTERM");
  }
  for (const lines of heard.values()) expect(lines).toEqual(lines.map((_line, at) => at + 1));
  await swarm.docker(m1, "service", "rm", "counts");
});

/**
 * Counts the tasks that exited on their own, and those that managers stopped because their node was
 * silent for too long.
 */
const ends = { own: 0, ordered: 0 };

/**
 * Checks that every task of the service either exited with its own code, or was shut down because
 * its node was silent for 3 s. Any other code means that the real one was lost.
 */
async function checkExits(machine: string, service: string, code: number): Promise<void> {
  let seen: readonly ApiTask[] = [];
  await until(
    `the tasks of ${service} to end`,
    async () => {
      seen = await swarm.tasks(machine, service);
      const over = seen.filter((task) =>
        ["failed", "shutdown", "complete", "rejected", "orphaned"].includes(task.Status.State),
      );
      return seen.length === 3 && over.length === 3 ? true : null;
    },
    90_000,
  ).catch((error: unknown) => {
    const tasks = seen.map(({ ID, NodeID, DesiredState, Status }) => ({
      ID,
      NodeID,
      DesiredState,
      Status,
    }));
    throw new Error(`${String(error)}: ${JSON.stringify(tasks)}`, { cause: error });
  });
  for (const { ID, Status } of seen) {
    const own = Status.State === "failed" && Status.ContainerStatus?.ExitCode === code;
    if (own) ends.own += 1;
    else {
      expect(`${ID} ${Status.State} ${Status.Err ?? ""}`).toBe(`${ID} shutdown `);
      ends.ordered += 1;
    }
  }
}
