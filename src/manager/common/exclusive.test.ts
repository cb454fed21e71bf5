/** Checks that no path gives a slot of an exclusive service two tasks that may be running. */
import { describe, expect, test } from "vitest";
import { featureLevels } from "../../model/feature-level.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { taskNotice } from "../../model/task-notice.ts";
import { removeRow } from "../../store/actions.ts";
import { fenceNode } from "../control/fence.ts";
import { createService } from "../control/services.ts";
import { explainTask } from "../placement/explain-task.ts";
import { type ClusterFixture, healthyPlan } from "../testing/cluster-fixture.ts";
import { createTestRandom } from "../testing/random.ts";
import {
  disconnectNodes,
  firstServingTask,
  ids,
  minute,
  reconnect,
  second,
  servingTasks,
  setLevel,
  specWith,
  upgradedSwarmWith,
  waitReasons,
} from "../testing/silence-fixture.ts";
import { markStopped, mayBeRunning } from "./exclusive.ts";

function exclusiveSpec(mode: string, replicas = 1, forceUpdate = 0): ServiceSpec {
  const placement = {
    constraints: ["node.labels.bad!=1"],
    spreadOver: [],
    maxReplicas: 0,
    platforms: [],
  };
  return specWith(
    [],
    {
      labels: mode === "" ? {} : { "shoal.exclusive": mode },
      mode: { kind: "replicated", replicas },
    },
    { placement, forceUpdate },
  );
}

async function setUp(mode: string, replicas = 1) {
  const cluster = await upgradedSwarmWith(exclusiveSpec(mode, replicas));
  const task = firstServingTask(cluster);
  return { cluster, task, nodeId: task.nodeId ?? "" };
}

/** Returns the IDs of the assigned tasks of all services that have not ended. */
function activeIds(cluster: ClusterFixture): readonly string[] {
  return ids([...cluster.store.view().table("tasks").all()].filter(mayBeRunning));
}

type Change = (cluster: ClusterFixture, nodeId: string) => unknown;

const setNodeSpec =
  (changed: object): Change =>
  (cluster, id) =>
    cluster.setNode(id, { spec: { ...cluster.node(id).spec, ...changed } });

test.for<[string, Change]>([
  ["an update", (cluster) => cluster.updateService("web", exclusiveSpec("wait", 1, 1))],
  ["a new lease", (cluster) => cluster.updateService("web", exclusiveSpec("30s"))],
  ["a drain", setNodeSpec({ availability: "drain" })],
  ["a violated constraint", setNodeSpec({ labels: { bad: "1" } })],
  [
    "a host shutdown",
    (cluster, id) => cluster.setNode(id, { state: "disconnected", hostShutdown: true }),
  ],
  [
    "scaling down and up",
    async (cluster) => {
      cluster.updateService("web", exclusiveSpec("wait", 0));
      await cluster.clock.advance(second);
      cluster.updateService("web", exclusiveSpec("wait"));
    },
  ],
  [
    "removing and creating the service",
    (cluster) => {
      cluster.removeService("web");
      cluster.createService("again", exclusiveSpec("wait"));
    },
  ],
])("after %s, the new task waits for the old one however long it takes", async ([, change]) => {
  const { cluster, task, nodeId } = await setUp("wait");
  cluster.plan = { ...healthyPlan, stopMs: () => 5 * minute };
  await change(cluster, nodeId);
  await cluster.clock.advance(4 * minute);
  expect(activeIds(cluster)).toEqual([task.id]);
  await cluster.clock.advance(2 * minute);
  const running = [...cluster.running("web"), ...cluster.running("again")];
  expect(running).toHaveLength(1);
  expect(running[0]?.id).not.toBe(task.id);
});

test("a rolling update still replaces one slot at a time", async () => {
  const { cluster } = await setUp("wait", 3);
  cluster.plan = { ...healthyPlan, stopMs: () => 2 * second };
  cluster.updateService("web", exclusiveSpec("wait", 3, 1));
  for (let step = 0; step < 150; step++) {
    await cluster.clock.advance(100);
    expect(servingTasks(cluster).length).toBeGreaterThanOrEqual(2);
  }
  expect(cluster.service("web").updateStatus?.state).toBe("completed");
});

test("an evicted task shows why it was stopped", async () => {
  const { cluster, task, nodeId } = await setUp("wait");
  setNodeSpec({ labels: { bad: "1" } })(cluster, nodeId);
  await cluster.clock.advance(second);
  const evicted = cluster.tasks("web").find(({ id }) => id === task.id);
  expect(evicted && taskNotice(evicted)).toBe("assigned node no longer meets constraints");
});

test("a single replica also waits for the task of another slot", async () => {
  const { cluster } = await setUp("wait", 2);
  const [, last] = servingTasks(cluster);
  disconnectNodes(cluster, last?.nodeId ?? "");
  cluster.updateService("web", exclusiveSpec("wait", 0));
  await cluster.clock.advance(second);
  cluster.updateService("web", exclusiveSpec("wait", 1));
  await cluster.clock.advance(minute);
  expect(activeIds(cluster)).toEqual([last?.id]);
});

describe("the task of a silent node", () => {
  test("is not replaced for days, and continues when the node returns", async () => {
    const { cluster, task, nodeId } = await setUp("wait");
    disconnectNodes(cluster, nodeId);
    await cluster.clock.advance(49 * 60 * minute);
    expect(activeIds(cluster)).toEqual([task.id]);
    expect(waitReasons(cluster)).toEqual([expect.stringContaining(`shoal node fence ${nodeId}`)]);
    reconnect(cluster, nodeId);
    await cluster.clock.advance(second);
    expect(ids(servingTasks(cluster))).toEqual([task.id]);
    expect(waitReasons(cluster)).toEqual([]);
  });

  const removeNode: Change = (cluster, id) =>
    cluster.proposer.commit([removeRow("nodes", cluster.node(id))]);
  const fence: Change = (cluster, id) =>
    cluster.proposer.commit(fenceNode(cluster.store.view(), id, cluster.clock.now()).group);
  const removeLabel: Change = (cluster) => cluster.updateService("web", exclusiveSpec(""));

  test.for<[string, string, Change]>([
    ["wait", "its node is fenced", fence],
    ["30s", "its node is fenced", fence],
    ["wait", "its node is removed", removeNode],
    ["wait", "the label is removed", removeLabel],
  ])("with %s is replaced when %s", async ([mode, , change]) => {
    const { cluster, task, nodeId } = await setUp(mode);
    disconnectNodes(cluster, nodeId);
    await cluster.clock.advance(10 * second);
    change(cluster, nodeId);
    await cluster.clock.advance(second);
    expect(firstServingTask(cluster).id).not.toBe(task.id);
  });

  test("with a lease outlasts the removal of its node and of its service", async () => {
    const { cluster, task, nodeId } = await setUp("30s");
    disconnectNodes(cluster, nodeId);
    removeNode(cluster, nodeId);
    cluster.removeService("web");
    cluster.createService("again", exclusiveSpec("30s"));
    await cluster.clock.advance(10 * second);
    expect(activeIds(cluster)).toEqual([task.id]);
    cluster.proposer.commit(
      cluster.tasks("web").map((row) => markStopped(row, "", cluster.clock.now())),
    );
    await cluster.clock.advance(second);
    expect(cluster.running("again")).toHaveLength(1);
    expect(cluster.tasks("web")).toEqual([]);
  });

  test("is protected by a label that was added without restarting it", async () => {
    const { cluster, task, nodeId } = await setUp("");
    cluster.updateService("web", exclusiveSpec("wait"));
    await cluster.clock.advance(minute);
    disconnectNodes(cluster, nodeId);
    await cluster.clock.advance(minute);
    expect(activeIds(cluster)).toEqual([task.id]);
  });
});

test("a ready node cannot be fenced", async () => {
  const { cluster, nodeId } = await setUp("wait");
  expect(() => fenceNode(cluster.store.view(), nodeId, cluster.clock.now())).toThrow("it is ready");
});

test("a node of an earlier release receives no exclusive task", async () => {
  const { cluster } = await setUp("wait");
  for (const id of ["n1", "n2", "n3"]) setLevel(cluster, id, featureLevels.liveMtu);
  cluster.updateService("web", exclusiveSpec("wait", 2));
  await cluster.clock.advance(second);
  expect(waitReasons(cluster)).toEqual(["no suitable node (Shoal release too old on 3 nodes)"]);
  const explanations = cluster
    .tasks("web")
    .map((task) => explainTask(cluster.store.view(), task, cluster.clock.now()));
  expect(JSON.stringify(explanations)).toContain("does not support shoal.exclusive");
});

test("the label is rejected while a manager runs an earlier release", async () => {
  const { cluster } = await setUp("");
  setLevel(cluster, "n1", featureLevels.liveMtu);
  cluster.setNode("n1", { manager: { raftId: "r1", address: "192.0.2.1:2377" } });
  const spec = { ...exclusiveSpec("30s"), name: "db" };
  expect(() =>
    createService(cluster.store.view(), spec, createTestRandom(1), cluster.clock.now()),
  ).toThrow("does not support the label shoal.exclusive");
});
