// Puts a CPU load on an autoscaled service in a simulated swarm, and follows its count through elections.
import { expect, test } from "vitest";
import { getReplicas } from "../src/features/scaling/model/count.ts";
import { present } from "../src/lib/assert.ts";
import { nsPerMs } from "../src/lib/clock.ts";
import { createService } from "../src/manager/control/services.ts";
import { testServiceSpec } from "../src/manager/testing/rows.ts";
import { Cluster } from "./cluster.ts";
import { generateMix } from "./fault-mix.ts";
import { createRandom } from "./random.ts";

const windowMs = 60_000;

/** The running tasks share `load.cores`, with 5 % of noise. Each should use one core. */
async function startSwarm(seed: number) {
  const random = createRandom(seed);
  const mix = { ...generateMix(random), managers: 3, workers: 2, skewMsMax: 0 };
  const cluster = new Cluster(random, mix);
  const load = { cores: 0 };
  const noise = random.fork("noise");
  const countRunning = () =>
    cluster.machines
      .flatMap(({ agent }) =>
        [...(agent?.assignments.tasks.keys() ?? [])].map((id) => agent?.statusOf(id)),
      )
      .filter((status) => status?.state === "running").length;
  const usage = new Map<string, { at: number; cpuNs: number }>();
  const readCpuNs = async (taskId: string) => {
    const now = cluster.world.now();
    const { at = now, cpuNs = 0 } = usage.get(taskId) ?? {};
    const cores = (load.cores / countRunning()) * (noise.between(95, 105) / 100);
    usage.set(taskId, { at: now, cpuNs: cpuNs + cores * (now - at) * nsPerMs });
    return usage.get(taskId)?.cpuNs ?? null;
  };
  for (const machine of cluster.machines) {
    machine.adaptParts = (parts) => ({
      ...parts,
      loadSources: { readCpuNs, readQueue: () => Promise.reject(new Error("no queue")) },
    });
  }
  await cluster.setUp();
  const leader = () => present(cluster.leader(), "a leader");
  const labels = { "shoal.scale": "1-20", "shoal.scale.cpu": "1", "shoal.scale.down-after": "1m" };
  const now = cluster.world.clock(present(cluster.getMachine(leader()).process, "a daemon")).now();
  const { id, group } = createService(
    leader().store.view(),
    testServiceSpec({ labels }),
    random,
    now,
  );
  const created = leader().manager.raft.propose([group]);
  await cluster.advance(10_000);
  await created;
  const count = () =>
    getReplicas(present(leader().store.view().table("services").get(id), "the service").spec);
  /** Returns the counts that a leader has during this time, without repetitions. */
  const watch = async (durationMs: number) => {
    const counts: number[] = [];
    for (let ms = 0; ms < durationMs; ms += 1_000) {
      await cluster.advance(1_000);
      if (cluster.leader() !== null && count() !== counts.at(-1)) counts.push(count());
    }
    return counts;
  };
  const replaceLeader = async () => {
    const machine = cluster.getMachine(leader());
    machine.crash();
    const counts = await watch(15_000);
    machine.start();
    return counts;
  };
  return { cluster, load, count, watch, replaceLeader };
}

test("a constant load settles and stays, through elections", async () => {
  const { load, count, watch, replaceLeader } = await startSwarm(1);
  load.cores = 7.5;
  expect(Math.max(...(await watch(30_000)))).toBeGreaterThan(1);
  await watch(2 * windowMs);
  const settled = count();
  expect([7, 8]).toContain(settled);
  for (const pauseMs of [5_000, 1.5 * windowMs]) {
    expect([...(await replaceLeader()), ...(await watch(pauseMs))]).toEqual([settled, settled]);
  }
});

test("a new leader waits a whole window before it shrinks, and a lost quorum keeps the count", async () => {
  const { cluster, load, count, watch, replaceLeader } = await startSwarm(3);
  load.cores = 3.5;
  await watch(2 * windowMs);
  expect(count()).toBe(4);
  load.cores = 0.5;
  expect(await watch(windowMs - 10_000)).toEqual([4]);
  expect([...(await replaceLeader()), ...(await watch(windowMs - 15_000))]).toEqual([4, 4]);
  const managers = cluster.machines.slice(0, 2);
  for (const machine of managers) machine.crash();
  await cluster.advance(2 * windowMs);
  for (const machine of managers) machine.start();
  expect(await watch(windowMs)).toEqual([4]);
  expect((await watch(45_000)).at(-1)).toBe(1);
});
