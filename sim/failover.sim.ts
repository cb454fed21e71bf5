// Verifies how soon a leader is replaced, which faults do not replace it, and how often the managers
// and workers of an idle swarm wake up.
import { describe, expect, test } from "vitest";
import { present } from "../src/lib/assert.ts";
import { Cluster } from "./cluster.ts";
import { generateMix } from "./fault-mix.ts";
import { createRandom } from "./random.ts";

async function createSwarm(seed: number, managers = 3) {
  const random = createRandom(seed);
  const cluster = new Cluster(random, {
    ...generateMix(random),
    managers,
    workers: 2,
    skewMsMax: 0,
  });
  await cluster.setUp();
  Object.assign(cluster.network.conditions, {
    lossPerMille: 0,
    duplicatePerMille: 0,
    delayMsMax: 1,
  });
  for (const { disk } of cluster.machines) disk.saveLatencyMsMax = 2;
  // Each seed has its fault at another time between two heartbeats.
  await cluster.advance(10_000 + random.below(1_000));
  const leader = cluster.getMachine(present(cluster.leader(), "a leader"));
  const follower = present(
    cluster.machines.find((machine) => machine !== leader && machine.manager !== null),
    "a follower",
  );
  const { raft } = present(follower.manager, "a manager");
  return { cluster, leader, raft, term: raft.status().term };
}

describe.each([1, 2])("seed %i", (seed) => {
  test.each([3, 5])(
    "of %i managers, a leader without power is replaced in 1.1 s",
    async (count) => {
      const { cluster, leader, raft } = await createSwarm(seed, count);
      leader.powerOff();
      const finished: string[] = [];
      void raft.linearize().then(() => finished.push("read"));
      void raft.propose([]).then(() => finished.push("write"));
      await cluster.advance(1_100);
      expect(finished.sort()).toEqual(["read", "write"]);
    },
  );

  test("a leader whose process hangs is replaced within the election timeout", async () => {
    const { cluster, leader, raft, term } = await createSwarm(seed);
    leader.pause(10_000);
    await cluster.advance(2_100);
    expect(raft.status().term).toBe(term + 1);
  });

  test.each(["powerOff", "pause"] as const)("after %s, a worker is down in 3 s", async (fault) => {
    const { cluster, leader } = await createSwarm(seed);
    const worker = present(
      cluster.machines.find(({ manager }) => manager === null),
      "a worker",
    );
    const { store } = present(leader.manager, "a manager");
    const countDown = () =>
      [...store.view().table("nodes").all()].filter(({ state }) => state === "down").length;
    worker[fault](10_000);
    await cluster.advance(1_900);
    expect(countDown()).toBe(0);
    await cluster.advance(1_200);
    expect(countDown()).toBe(1);
  });

  test("a leader that stalls or is cut off for 0.7 s remains the leader", async () => {
    const { cluster, leader, raft, term } = await createSwarm(seed);
    leader.pause(750);
    await cluster.advance(30_000);
    for (const { host } of cluster.machines) {
      cluster.network.cut(leader.host, host);
      cluster.network.cut(host, leader.host);
    }
    await cluster.advance(700);
    cluster.network.heal();
    await cluster.advance(5_000);
    expect(raft.status()).toMatchObject({ term, leader: leader.raftId });
  });

  test("a follower that alone cannot reach the leader's host does not replace it", async () => {
    const { cluster, leader, raft, term } = await createSwarm(seed);
    const follower = cluster.machines.find(({ manager }) => manager?.raft === raft);
    cluster.network.cut(leader.host, present(follower, "a follower").host);
    await cluster.advance(10_000);
    expect(cluster.leader()?.raft.status()).toMatchObject({ term, id: leader.raftId });
  });
});

test("an idle swarm has few timers and messages", async () => {
  const { cluster } = await createSwarm(1);
  const [timers, messages] = [new Set<string>(), [] as string[]];
  cluster.world.trace = (atMs, label) => {
    // Timers that fire together cost one wakeup.
    if (label.endsWith(":timer")) timers.add(`${label} ${atMs}`);
    else if (label.includes(">")) messages.push(label);
  };
  const seconds = 20;
  await cluster.advance(seconds * 1_000);
  // These are the totals of three managers and two workers. Align a new timer with `wakeAligned`.
  expect(timers.size / seconds).toBeLessThan(18);
  expect(messages.length / seconds).toBeLessThan(32);
});
