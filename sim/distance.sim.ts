// Verifies that a distant node gets a longer timeout by itself, and that a node behind NAT keeps its
// tasks when its public address changes. The swarm has three managers and two workers.
import { describe, expect, test } from "vitest";
import { distantManagerWarnings } from "../src/features/distance/control/warnings.ts";
import { extraTimeoutMs } from "../src/features/distance/model/round-trip.ts";
import { present } from "../src/lib/assert.ts";
import { createService } from "../src/manager/control/services.ts";
import { testServiceSpec } from "../src/manager/testing/rows.ts";
import { Cluster } from "./cluster.ts";
import { generateMix } from "./fault-mix.ts";
import type { Machine } from "./machine.ts";
import { createRandom } from "./random.ts";

/** Long enough for two measurements of the round trip. */
const measureMs = 75_000;

async function createSwarm(seed: number, roundTripMs: number, through: "leader" | "follower") {
  const random = createRandom(seed);
  const mix = { ...generateMix(random), managers: 3, workers: 2, skewMsMax: 0 };
  const cluster = new Cluster(random, mix);
  await cluster.setUp();
  const { network, machines } = cluster;
  const getLeader = () => present(cluster.leader(), "a leader");
  const view = () => getLeader().store.view();
  const managers = machines.slice(0, 3);
  const leader = cluster.getMachine(getLeader());
  const follower = present(
    managers.find((machine) => machine !== leader),
    "a follower",
  );
  const [near, far] = [present(machines[3], "a worker"), present(machines[4], "a worker")];
  const cutOff = (machine: Machine, others: readonly Machine[] = machines): void => {
    for (const { host } of others) {
      network.cut(machine.host, host);
      network.cut(host, machine.host);
    }
  };
  const entry = through === "leader" ? leader : follower;
  cutOff(
    far,
    managers.filter((machine) => machine !== entry),
  );
  network.setDistance(far.host, roundTripMs);
  // A connection that becomes slower counts as delayed, so the node needs a new one.
  network.changePublicAddress(far.host, true);
  await cluster.advance(20_000);
  network.heal();
  const spec = testServiceSpec({ mode: { kind: "replicated", replicas: 5 } });
  void getLeader().raft.propose([createService(view(), spec, random, cluster.world.now()).group]);
  await cluster.advance(measureMs);
  const down = new Set<string>();
  for (const { store } of cluster.managers()) {
    store.watch(() => {
      for (const node of store.view().table("nodes").all()) {
        if (node.state === "down") down.add(node.address);
      }
    });
  }
  const row = ({ nodeId }: Machine) => view().table("nodes").get(nodeId);
  const listTasks = () =>
    [...view().table("tasks").all()].map(({ id, nodeId, status }) => [id, nodeId, status.state]);
  return {
    cluster,
    network,
    view,
    leader,
    follower,
    entry,
    near,
    far,
    down,
    row,
    cutOff,
    listTasks,
  };
}

describe.each([
  [1, "leader"],
  [2, "follower"],
] as const)("seed %i, with a session through the %s", (seed, through) => {
  test("a distant node outlasts an outage that marks a near node Down, within its bound", async () => {
    const { cluster, network, entry, near, far, down, row, cutOff } = await createSwarm(
      seed,
      200,
      through,
    );
    expect(network.dialedBy(far.host)[0]?.to).toBe(entry.host);
    expect(cluster.machines.map((machine) => extraTimeoutMs(row(machine)))).toEqual([
      0, 0, 0, 0, 5_000,
    ]);
    near.powerOff();
    cutOff(far);
    await cluster.advance(3_400);
    expect([...down]).toEqual([near.host]);
    network.heal();
    await cluster.advance(60_000);
    expect([...down]).toEqual([near.host]);
    far.powerOff();
    await cluster.advance(6_500);
    expect([...down]).toEqual([near.host]);
    // If the connection closes just before the timeout of 8 s, the node has 3 s to reconnect.
    await cluster.advance(4_800);
    expect([...down]).toEqual([near.host, far.host]);
  });

  test.each([4, 30, 700])(
    "a node with a round trip of %i ms keeps its tasks when its NAT changes the address",
    async (roundTripMs) => {
      const { cluster, network, far, down, listTasks } = await createSwarm(
        seed,
        roundTripMs,
        through,
      );
      const tasks = listTasks();
      expect(tasks).toContainEqual([expect.anything(), far.nodeId, "running"]);
      for (const isReset of [false, true, false, false]) {
        const [before] = network.dialedBy(far.host);
        network.changePublicAddress(far.host, isReset);
        await cluster.advance(3_000 + 7 * roundTripMs);
        expect(network.dialedBy(far.host)[0]?.id).not.toBe(before?.id);
        expect(far.agent?.connected).toBe(true);
        await cluster.advance(7_300);
      }
      expect([...down]).toEqual([]);
      expect(listTasks()).toEqual(tasks);
    },
  );

  test("a new leader waits longer for a distant node that it has not seen yet", async () => {
    const { cluster, network, leader, near, far, down, cutOff } = await createSwarm(
      seed,
      400,
      through,
    );
    for (const worker of [near, far]) cutOff(worker);
    leader.powerOff();
    await cluster.advanceUntil(() => down.has(near.host), 10_000);
    await cluster.advance(1_000);
    network.heal();
    await cluster.advance(20_000);
    expect([down.has(near.host), down.has(far.host)]).toEqual([true, false]);
  });
});

test("a distant manager gets a longer timeout, and causes a warning until it is near", async () => {
  const { cluster, network, view, follower, far, row } = await createSwarm(3, 0, "follower");
  expect(distantManagerWarnings(view())).toEqual([]);
  network.setDistance(follower.host, 160);
  await cluster.advance(measureMs);
  expect(distantManagerWarnings(view())).toEqual([expect.stringMatching(/trip of 16\d ms/)]);
  expect(extraTimeoutMs(row(follower))).toBe(4_000);
  // The session of this worker crosses the distance twice.
  expect(extraTimeoutMs(row(far))).toBe(6_000);
  network.setDistance(follower.host, 0);
  await cluster.advance(10_000);
  expect(distantManagerWarnings(view())).toEqual([]);
});
