/**
 * Verifies that a worker that can reach only one follower is still a full member of the swarm. Its
 * links to the other managers are cut.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("relay", 3, 1);
const [worker = ""] = swarm.workers;
let leader = "";
let follower = "";

beforeAll(async () => {
  await swarm.make();
  await swarm.loadBusybox();
  leader = (await swarm.leader(swarm.managers[0] ?? "")) ?? "";
  follower = swarm.managers.find((manager) => manager !== leader) ?? "";
  for (const manager of swarm.managers.filter((other) => other !== follower)) {
    await swarm.machine("fault", "--between", `${worker},${manager}`, "partition");
  }
});
afterAll(() => swarm.destroy());

async function runOnWorker(service: string): Promise<void> {
  const options = ["--detach", "--name", service, "--constraint", `node.hostname==${worker}`];
  await swarm.docker(follower, "service", "create", ...options, "busybox", "sleep", "1d");
  await swarm.converged(follower, service, 1);
}

/**
 * Returns the worker's established connections to the cluster port of other nodes, with their local
 * ports.
 */
async function connections(): Promise<readonly string[]> {
  const table = await swarm.machine("ssh", worker, "cat /proc/net/tcp");
  return table.match(/\S+ \S+:0949 01/g) ?? [];
}

test("the worker runs tasks and attaches containers to an overlay network", async () => {
  await runOnWorker("first");
  await swarm.docker(follower, "network", "create", "-d", "overlay", "--attachable", "shared");
  const run = ["run", "--rm", "--network", "shared", "busybox", "echo", "attached"];
  expect(await swarm.docker(worker, ...run)).toContain("attached");
});

test("the worker keeps its connection and its task when the leader stops responding", async () => {
  const [before, [task]] = await Promise.all([connections(), swarm.running(follower, "first")]);
  await swarm.machine("fault", leader, "freeze");
  await swarm.nodeIs(follower, leader, "down");
  await runOnWorker("second");
  expect((await connections()).filter((one) => before.includes(one))).not.toEqual([]);
  expect((await swarm.tasks(follower, "first")).map(({ ID }) => ID)).toEqual([task?.ID]);
});
