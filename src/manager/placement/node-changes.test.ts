// Checks where tasks run under constraints and preferences, and after their nodes change.
import { beforeEach, expect, test } from "vitest";
import type { ServiceSpec } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { healthyPlan } from "../testing/cluster-fixture.ts";
import { PlacedCluster, placedBy, replicas } from "../testing/placed-cluster.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { disconnectNodes } from "../testing/silence-fixture.ts";

const specOf = (mode: Pick<ServiceSpec, "mode">, task: Partial<ServiceSpec["task"]> = {}) =>
  testServiceSpec({ ...mode, task: testTaskSpec(task) });
const global = { mode: { kind: "global" } } as const;
const unsatisfied = "no suitable node (scheduling constraints not satisfied on 3 nodes)";

let cluster: PlacedCluster;

beforeEach(async () => {
  cluster = new PlacedCluster();
  await cluster.setLabels("m1", { zone: "east" });
  await cluster.setLabels("w1", { zone: "east" });
  await cluster.setLabels("w2", { zone: "west" });
  cluster.world.setNode("w2", { address: "192.0.2.3" });
});

test.each([
  ["node.role==manager", "m1 m1"],
  ["node.role!=manager", "w1 w2"],
  ["node.hostname==w1", "w1 w1"],
  ["NODE.HOSTNAME == W1", "w1 w1"],
  ["node.id==w2", "w2 w2"],
  ["node.labels.zone==west", "w2 w2"],
  ["node.labels.zone!=west,node.role==worker", "w1 w1"],
  ["node.labels.none!=x,node.hostname!=m1", "w1 w2"],
  ["node.ip==192.0.2.3", "w2 w2"],
  ["node.platform.os==linux,node.platform.arch==x86_64,node.role==manager", "m1 m1"],
])("%s places two tasks on %s", async (constraints, nodes) => {
  await cluster.create("web", specOf(replicas(2), placedBy(...constraints.split(","))));
  expect(cluster.nodesOf("web").join(" ")).toBe(nodes);
});

test.each(["node.platform.os==plan9", "node.labels.zone==mars", "node.weight==7"])(
  "%s leaves the tasks pending, with the reason",
  async (constraint) => {
    await cluster.create("web", specOf(replicas(2), placedBy(constraint)));
    expect(cluster.reasonsOf("web")).toEqual([unsatisfied, unsatisfied]);
  },
);

test("many pending tasks get a new reason, but do not delay the replacement of a lost task", async () => {
  const { world } = cluster;
  await cluster.create("waiting", specOf(replicas(1_000), placedBy("node.labels.zone==mars")));
  await cluster.create("web", specOf(replicas(3)));
  const countOutdated = () =>
    cluster.reasonsOf("waiting").filter((is) => is === unsatisfied).length;
  let outdatedAtPlacement = 0;
  world.store.watch(({ changes }) => {
    const isPlaced = (row: Task | null) => row?.status.state === "assigned";
    if (changes.some((change) => change.table === "tasks" && isPlaced(change.after)))
      outdatedAtPlacement = countOutdated();
  });
  disconnectNodes(world, "w2");
  await world.clock.advance(10_000);
  expect(outdatedAtPlacement).toBeGreaterThan(400);
  expect(countOutdated()).toBe(0);
});

test("preferences spread tasks evenly across zones, and treat unlabeled nodes as one more zone", async () => {
  const placement = { ...placedBy().placement, spreadOver: ["node.labels.zone"] };
  await cluster.create("even", specOf(replicas(4), { placement }));
  expect(cluster.nodesOf("even")).toEqual(["m1", "w1", "w2", "w2"]);
  await cluster.setLabels("m1", {});
  await cluster.create("odd", specOf(replicas(6), { placement }));
  expect(cluster.nodesOf("odd")).toEqual(["m1", "m1", "w1", "w1", "w2", "w2"]);
});

test("a paused node keeps its replicated task, and gets no new one", async () => {
  await cluster.create("web", specOf(replicas(3)));
  await cluster.setAvailability("w1", "pause");
  cluster.world.updateService("web", specOf(replicas(6)));
  await cluster.world.clock.advance(1_000);
  expect(cluster.nodesOf("web")).toHaveLength(6);
  expect(cluster.nodesOf("web").filter((id) => id === "w1")).toHaveLength(1);
});

test("a global task that fails on a paused node is replaced only when the node is active", async () => {
  const { world } = cluster;
  const failure = { afterMs: 10_000, state: "failed" } as const;
  world.plan = { ...healthyPlan, end: ({ nodeId }) => (nodeId === "w1" ? failure : null) };
  await cluster.create("web", specOf(global));
  world.plan = healthyPlan;
  await cluster.setAvailability("w1", "pause");
  await world.clock.advance(60_000);
  expect(world.tasks("web").filter(({ nodeId }) => nodeId === "w1")).toMatchObject([
    { desired: "shutdown", status: { state: "failed" } },
  ]);
  // An update skips the paused node.
  world.updateService("web", specOf(global, { forceUpdate: 1 }));
  await world.clock.advance(60_000);
  expect(world.service("web").updateStatus?.state).toBe("completed");
  expect(cluster.nodesOf("web")).toEqual(["m1", "w2"]);
  await cluster.setAvailability("w1", "active");
  expect(cluster.nodesOf("web")).toEqual(["m1", "w1", "w2"]);
});

test("a global service follows node labels without an update", async () => {
  await cluster.create("gpu", specOf(global, placedBy("node.labels.gpu==yes")));
  expect(cluster.world.tasks("gpu")).toEqual([]);
  await cluster.setLabels("w1", { gpu: "yes" });
  expect(cluster.nodesOf("gpu")).toEqual(["w1"]);
  await cluster.setLabels("w2", { gpu: "yes" });
  expect(cluster.nodesOf("gpu")).toEqual(["w1", "w2"]);
  await cluster.setLabels("w1", {});
  expect(cluster.nodesOf("gpu")).toEqual(["w2"]);
  expect(cluster.world.service("gpu").updateStatus).toBeNull();
});
