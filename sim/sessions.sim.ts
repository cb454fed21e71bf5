// Verifies that a node stays Ready as long as it reaches any manager, and is marked Down only if it
// is itself silent. Each test injects one specific fault into a simulated swarm of three managers
// and six workers, with several seeds.
import { describe, expect, test } from "vitest";
import { present } from "../src/lib/assert.ts";
import { Cluster } from "./cluster.ts";
import { generateMix } from "./fault-mix.ts";
import type { Machine } from "./machine.ts";
import { createRandom } from "./random.ts";

async function createSwarm(seed: number, managers = 3) {
  const random = createRandom(seed);
  const cluster = new Cluster(random, {
    ...generateMix(random),
    managers,
    workers: 6,
    skewMsMax: 0,
  });
  await cluster.setUp();
  const { network, machines } = cluster;
  const leader = cluster.getMachine(present(cluster.leader(), "a leader"));
  const followers = machines.slice(0, managers).filter((machine) => machine !== leader);
  const workers = machines.slice(managers);
  /** The hosts that any manager has seen as Down. */
  const down = new Set<string>();
  for (const { store } of cluster.managers()) {
    store.watch(() => {
      for (const node of store.view().table("nodes").all()) {
        if (node.state === "down") down.add(node.address);
      }
    });
  }
  const connection = (machine: Machine) => network.dialedBy(machine.host)[0];
  const cut = (a: Machine, b: Machine): void => {
    network.cut(a.host, b.host);
    network.cut(b.host, a.host);
  };
  /**
   * Moves the first three workers to `manager` by temporarily partitioning them from the other
   * managers.
   */
  const moveWorkersTo = async (manager: Machine): Promise<readonly Machine[]> => {
    const moved = workers.slice(0, 3);
    const others = machines.slice(0, managers).filter((other) => other !== manager);
    for (const worker of moved) for (const other of others) cut(worker, other);
    await cluster.advance(10_000);
    network.heal();
    // A node that missed heartbeats temporarily gets a longer timeout, so wait for that to expire.
    await cluster.advance(40_000);
    expect(moved.map((worker) => connection(worker)?.to)).toEqual(moved.map(() => manager.host));
    down.clear();
    return moved;
  };
  const follower = followers[0] ?? leader;
  return { cluster, network, leader, follower, workers, down, connection, cut, moveWorkersTo };
}

type Swarm = Awaited<ReturnType<typeof createSwarm>>;

describe.each([1, 2, 3])("seed %i", (seed) => {
  test.each([
    ["both directions", true, true],
    ["the direction to the leader", true, false],
    ["the direction from the leader", false, true],
  ])("a worker stays Ready when it loses %s", async (_, isOutCut, isInCut) => {
    const { cluster, network, leader, workers, down } = await createSwarm(seed);
    for (const { host } of workers) {
      if (isOutCut) network.cut(host, leader.host);
      if (isInCut) network.cut(leader.host, host);
    }
    await cluster.advance(20_000);
    expect([...down]).toEqual([]);
    expect(cluster.leader()?.manager.dispatcher()?.sessions()).toHaveLength(9);
  });

  test.each<[string, (swarm: Swarm) => void]>([
    ["loses power", ({ follower }) => follower.powerOff()],
    ["crashes", ({ follower }) => follower.crash()],
    ["is frozen", ({ follower }) => follower.pause(8_000)],
    ["is cut off from the leader", ({ follower, leader, cut }) => cut(follower, leader)],
    ["cannot send to the leader", (s) => s.network.cut(s.follower.host, s.leader.host)],
    ["cannot receive from the leader", (s) => s.network.cut(s.leader.host, s.follower.host)],
  ])("a follower that %s does not cause other nodes to be marked Down", async (_, fault) => {
    const swarm = await createSwarm(seed);
    const moved = await swarm.moveWorkersTo(swarm.follower);
    fault(swarm);
    await swarm.cluster.advance(30_000);
    expect([...swarm.down].filter((host) => host !== swarm.follower.host)).toEqual([]);
    expect(moved.map(({ agent }) => agent?.connected)).toEqual([true, true, true]);
  });

  test.each<[string, (swarm: Swarm) => void]>([
    ["crashes", ({ leader }) => leader.crash()],
    ["loses power", ({ leader }) => leader.powerOff()],
    [
      "transfers leadership",
      (s) => s.leader.manager?.raft.transferLeadership(s.follower.raftId ?? ""),
    ],
  ])(
    "nodes whose sessions are relayed keep their connections when the leader %s",
    async (_, fault) => {
      const swarm = await createSwarm(seed);
      const { cluster, leader, connection, down } = swarm;
      const moved = await swarm.moveWorkersTo(swarm.follower);
      const before = moved.map((worker) => connection(worker)?.id);
      fault(swarm);
      await cluster.advance(15_000);
      expect(cluster.leader()?.raftId).not.toBe(leader.raftId);
      for (const [at, worker] of moved.entries()) expect(connection(worker)?.id).toBe(before[at]);
      expect([...down].filter((host) => host !== leader.host)).toEqual([]);
    },
  );

  test.each(["leader", "follower"] as const)(
    "a silent node that is connected to the %s is Down after 3 s",
    async (manager) => {
      const swarm = await createSwarm(seed);
      const [worker] = await swarm.moveWorkersTo(swarm[manager]);
      worker?.powerOff();
      await swarm.cluster.advance(1_800);
      expect([...swarm.down]).toEqual([]);
      await swarm.cluster.advance(1_600);
      expect([...swarm.down]).toEqual([worker?.host]);
    },
  );

  test("a leader that was frozen does not count that time against other nodes", async () => {
    const { cluster, leader, down } = await createSwarm(seed, 1);
    for (const frozenMs of [2_500, 4_000, 20_000]) {
      leader.pause(frozenMs);
      await cluster.advance(frozenMs + 40_000);
    }
    expect([...down]).toEqual([]);
  });

  test("a leader that stalls repeatedly remains the leader", async () => {
    const { cluster, leader, down } = await createSwarm(seed);
    const term = leader.manager?.raft.status().term;
    for (const stallMs of [500, 800, 1_200, 1_800, 2_500, 2_500, 2_500, 2_500]) {
      leader.pause(stallMs);
      await cluster.advance(stallMs + 300);
    }
    await cluster.advance(5_000);
    expect(cluster.leader()?.raft.status()).toMatchObject({ id: leader.raftId, term });
    expect([...down]).toEqual([]);
  });

  test("managers with slow disks elect a new leader", async () => {
    const { cluster, leader, down } = await createSwarm(seed);
    for (const { disk } of cluster.machines) disk.saveLatencyMsMax = 4_000;
    leader.crash();
    expect(await cluster.advanceUntil(() => cluster.leader() !== null, 45_000)).toBe(true);
    await cluster.advance(30_000);
    expect([...down].filter((host) => host !== leader.host)).toEqual([]);
  });

  test("a node on a flapping link is marked Down only twice, and its timeout is back to normal a minute later", async () => {
    const { cluster, network, workers, down, cut } = await createSwarm(seed);
    const worker = present(workers[0], "a worker");
    const outage = async (ms: number): Promise<boolean> => {
      down.clear();
      for (const other of cluster.machines) cut(worker, other);
      await cluster.advance(ms);
      network.heal();
      const wasDown = down.has(worker.host);
      await cluster.advanceUntil(() => worker.agent?.connected === true, 10_000);
      await cluster.advance(3_000);
      return wasDown;
    };
    const wasDown: boolean[] = [];
    for (let time = 0; time < 5; time++) wasDown.push(await outage(5_000));
    expect(wasDown).toEqual([true, true, false, false, false]);
    await cluster.advance(60_000);
    expect(await outage(4_500)).toBe(true);
  });
});
