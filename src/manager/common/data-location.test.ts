/**
 * Checks that tasks stay with their local volumes, and that a single writer is not replaced too
 * early.
 */
import { describe, expect, test } from "vitest";
import { defaultUpdate } from "../../model/defaults.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { Mount, TaskSpec } from "../../model/task.ts";
import { taskNotice } from "../../model/task-notice.ts";
import { aMount } from "../../model/testing/rows.ts";
import { removeRow, updateRow } from "../../store/actions.ts";
import { type ClusterFixture, healthyPlan } from "../testing/cluster-fixture.ts";
import {
  disconnectNodes,
  endTask,
  firstServingTask,
  ids,
  minute,
  reconnect,
  second,
  servingTasks,
  specWith,
  swarmWith,
  volume,
  waitReasons,
} from "../testing/silence-fixture.ts";

const db = [volume("db")];
const replicas = (count: number) => ({ mode: { kind: "replicated", replicas: count } }) as const;
const nodesOf = (world: ClusterFixture) => servingTasks(world).map(({ nodeId }) => nodeId);
const pinnedTo = (hostname: string) => ({
  placement: {
    constraints: [`node.hostname==${hostname}`],
    spreadOver: [],
    maxReplicas: 0,
    platforms: [],
  },
});

/** Sets up n1, which has the data, as the node that spreading would choose last. */
async function setUpWithBusyDataNode(spec: ServiceSpec, historyLimit = 5): Promise<ClusterFixture> {
  const world = await swarmWith(spec, 3, historyLimit);
  world.createService("other", specWith([], { name: "other", ...replicas(4) }, pinnedTo("n1")));
  await world.clock.advance(second);
  return world;
}

function setAvailability(world: ClusterFixture, availability: "active" | "pause" | "drain"): void {
  world.setNode("n1", { spec: { ...world.node("n1").spec, availability } });
}

describe("a task returns to its volume", () => {
  test.each([0, 5])("after many failures, with a history limit of %i", async (historyLimit) => {
    const world = await setUpWithBusyDataNode(specWith(db), historyLimit);
    for (let failures = 0; failures < 8; failures += 1) {
      endTask(world, firstServingTask(world), "failed");
      await world.clock.advance(6 * second);
      expect(nodesOf(world)).toEqual(["n1"]);
    }
    expect(taskNotice(firstServingTask(world))).toBeNull();
  });

  const hostPort = { name: "", protocol: "tcp", target: 80, published: 80, mode: "host" } as const;
  const obstacles: readonly [string, Partial<ServiceSpec>, Partial<TaskSpec>][] = [
    ["nothing", {}, {}],
    ["a host port", { ports: [hostPort] }, {}],
    ["most of the memory", {}, { reservations: { nanoCpus: 0, memoryBytes: 6e9 } }],
  ];
  for (const order of ["stop-first", "start-first"] as const) {
    test.each(obstacles)(
      `in a ${order} update, if the old task holds %s`,
      async (_, spec, task) => {
        const service = { ...spec, update: { ...defaultUpdate, order } };
        const world = await setUpWithBusyDataNode(specWith(db, service, task));
        world.plan = { ...healthyPlan, stopMs: () => 3 * second };
        world.updateService("web", specWith(db, service, { ...task, forceUpdate: 1 }));
        await world.clock.advance(minute);
        expect(servingTasks(world)).toMatchObject([{ nodeId: "n1", spec: { forceUpdate: 1 } }]);
      },
    );
  }

  test("after the service was scaled to zero", async () => {
    const world = await setUpWithBusyDataNode(specWith(db));
    world.updateService("web", specWith(db, replicas(0)));
    await world.clock.advance(minute);
    expect(world.tasks("web")).toEqual([]);
    world.updateService("web", specWith(db));
    await world.clock.advance(second);
    expect(nodesOf(world)).toEqual(["n1"]);
  });

  test("where it ran last, if an older task still waits to be removed", async () => {
    const world = await swarmWith(specWith(db), 4);
    disconnectNodes(world, "n1");
    await world.clock.advance(6 * minute);
    world.updateService("web", specWith(db, replicas(0)));
    world.createService("other", specWith([], { name: "other" }, pinnedTo("n2")));
    await world.clock.advance(minute);
    world.updateService("web", specWith(db));
    await world.clock.advance(second);
    expect(nodesOf(world)).toEqual(["n2"]);
  });

  test.each([true, false])("in the next run of a job (completed: %s)", async (hasCompleted) => {
    const mode = { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } as const;
    const world = await setUpWithBusyDataNode(specWith(db, { mode }));
    if (hasCompleted) endTask(world, firstServingTask(world), "complete");
    await world.clock.advance(second);
    world.updateService("web", specWith(db, { mode }));
    await world.clock.advance(second);
    expect(nodesOf(world)).toEqual(["n1"]);
  });

  test("after a power cut of all nodes, if its node boots last", async () => {
    const world = await swarmWith(specWith([volume("db-{{.Task.Slot}}")], replicas(3)));
    const before = servingTasks(world);
    disconnectNodes(world, "n1", "n2", "n3");
    for (const task of before.toReversed()) {
      await world.clock.advance(4 * minute);
      endTask(world, task, "failed");
      reconnect(world, task.nodeId ?? "");
    }
    await world.clock.advance(second);
    expect(nodesOf(world)).toEqual(["n1", "n2", "n3"]);
  });

  test("while new replicas still spread", async () => {
    const world = await swarmWith(specWith(db));
    world.updateService("web", specWith(db, replicas(3), { forceUpdate: 1 }));
    await world.clock.advance(minute);
    expect(nodesOf(world)).toEqual(["n1", "n2", "n3"]);
  });

  test("but not when the update names another volume", async () => {
    const world = await setUpWithBusyDataNode(specWith(db));
    // An update that is not forced prefers its old node for other reasons.
    world.updateService("web", specWith([volume("new")], {}, { forceUpdate: 1 }));
    await world.clock.advance(minute);
    expect(nodesOf(world)).toEqual(["n2"]);
    expect(taskNotice(firstServingTask(world))).toBeNull();
  });
});

describe("the wait for a silent node", () => {
  const nfs = volume("shared", { type: "nfs", device: ":/export", o: "addr=192.0.2.9" });
  const rows: readonly [string, readonly Mount[], Partial<ServiceSpec>, number][] = [
    ["one replica with a volume", db, {}, 300],
    ["one volume for each slot", [volume("db-{{.Task.Slot}}")], replicas(2), 300],
    ["replicas with a volume", db, replicas(2), 15],
    ["the label", db, { labels: { "shoal.data-wait": "20m" } }, 1_200],
    ["the label on replicas", db, { ...replicas(2), labels: { "shoal.data-wait": "40s" } }, 40],
    ["the label set to zero", db, { labels: { "shoal.data-wait": "0s" } }, 0],
    ["one replica with a writable bind mount", [aMount()], {}, 15],
    ["one replica with an NFS volume", [nfs], {}, 15],
    ["one replica with a read-only bind mount", [aMount({ readOnly: true })], {}, 0],
    ["replicas with an NFS volume", [nfs], replicas(2), 0],
    ["an anonymous volume", [aMount({ kind: "volume", source: null })], {}, 0],
    ["a volume for each task", [volume("tmp-{{.Task.ID}}")], {}, 0],
    ["a tmpfs volume", [volume("tmp", { type: "tmpfs", device: "tmpfs" })], {}, 0],
  ];
  test.each(rows)("with %s", async (_what, mounts, spec, expectedSeconds) => {
    const world = await swarmWith(specWith(mounts, spec), 4);
    const wanted = servingTasks(world).length;
    const begin = world.clock.now();
    disconnectNodes(world, "n1");
    await world.clock.advance(10);
    await world.clock.runUntil(() => servingTasks(world).length === wanted, 60 * minute);
    expect(Math.floor((world.clock.now() - begin) / second)).toBe(expectedSeconds);
  });

  test("follows the swarm's setting, also when that changes during the wait", async () => {
    const world = await swarmWith(specWith(db));
    disconnectNodes(world, "n1");
    await world.clock.advance(100 * second);
    expect(waitReasons(world)).toEqual([
      expect.stringMatching(/^waiting for node n1, which has volume db, for up to 5m0s; /),
    ]);
    for (const cluster of world.store.view().table("clusters").all()) {
      const spec = { ...cluster.spec, labels: { "shoal.data-wait": "99s" } };
      world.proposer.commit([updateRow("clusters", cluster, { spec })]);
    }
    await world.clock.advance(second);
    expect(nodesOf(world)).toEqual(["n2"]);
  });

  const availabilities = ["active", "pause"] as const;
  test.each(availabilities)("ends with the same task when the node returns (%s)", async (state) => {
    const world = await swarmWith(specWith(db));
    setAvailability(world, state);
    const before = ids(world.tasks("web"));
    disconnectNodes(world, "n1");
    await world.clock.advance(4 * minute);
    reconnect(world, "n1");
    await world.clock.advance(minute);
    expect(ids(world.tasks("web"))).toEqual(before);
    expect(ids(servingTasks(world))).toEqual(before);
  });

  test("does not time out during a mass outage", async () => {
    const world = await swarmWith(specWith(db));
    disconnectNodes(world, "n1", "n2");
    await world.clock.advance(60 * minute);
    expect(waitReasons(world)).toEqual([expect.stringContaining("until the mass outage ends")]);
  });

  test("is five minutes for a replica during a mass outage", async () => {
    const world = await swarmWith(specWith(db, replicas(3)));
    disconnectNodes(world, "n1", "n2");
    await world.clock.advance(5 * minute - second);
    expect(nodesOf(world)).toEqual(["n3"]);
    await world.clock.advance(2 * second);
    expect(nodesOf(world)).toEqual(["n3", "n3", "n3"]);
  });

  test("a replica stays with its own volume after its replacement is stopped", async () => {
    const world = await setUpWithBusyDataNode(specWith(db, replicas(2)));
    disconnectNodes(world, "n1");
    await world.clock.advance(30 * second);
    expect(nodesOf(world)).toEqual(["n3", "n2"]);
    reconnect(world, "n1");
    await world.clock.advance(second);
    endTask(world, firstServingTask(world), "failed");
    await world.clock.advance(minute);
    expect(nodesOf(world)).toEqual(["n1", "n2"]);
  });
});

test.each<[string, (world: ClusterFixture) => void]>([
  ["a drain", (world) => setAvailability(world, "drain")],
  ["a long silence", (world) => disconnectNodes(world, "n1")],
  ["a constraint", (world) => world.updateService("web", specWith(db, {}, pinnedTo("n2")))],
])(
  "a task that moves away from its data after %s names the node that has the data",
  async (_why, cause) => {
    const world = await swarmWith(specWith(db));
    cause(world);
    await world.clock.advance(6 * minute);
    expect(taskNotice(firstServingTask(world))).toBe(
      "data left on node n1: this task uses an empty or older copy of volume db",
    );
  },
);

test.each<[string, (world: ClusterFixture) => void]>([
  ["draining", (world) => setAvailability(world, "drain")],
  ["removing", (world) => world.proposer.commit([removeRow("nodes", world.node("n1"))])],
])("%s a silent node ends the wait", async (_how, giveUp) => {
  const world = await swarmWith(specWith(db));
  disconnectNodes(world, "n1");
  await world.clock.advance(second);
  giveUp(world);
  await world.clock.advance(second);
  expect(taskNotice(firstServingTask(world))).toContain("data left on node n1");
});
