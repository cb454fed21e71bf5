// Checks where the tasks of an update or a job go, with the real controllers and nodes of varying speed.
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { defaultUpdate } from "../../model/defaults.ts";
import type { UpdateConfig } from "../../model/service.ts";
import type { Task, TaskSpec } from "../../model/task.ts";
import { healthyPlan } from "../testing/cluster-fixture.ts";
import { PlacedCluster, placedBy, replicas } from "../testing/placed-cluster.ts";
import { createTestRandom } from "../testing/random.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { disconnectNodes, reconnect } from "../testing/silence-fixture.ts";

const orders = ["stop-first", "start-first"] as const;
const newImage = { container: { ...testTaskSpec().container, image: "app:2" } };
const updateMs = 60_000;

function spec(count: number, update: Partial<UpdateConfig>, task: Partial<TaskSpec> = {}) {
  const config = { ...defaultUpdate, ...update };
  return testServiceSpec({ ...replicas(count), update: config, task: testTaskSpec(task) });
}

function update({ world }: PlacedCluster, id: string, changes: Partial<TaskSpec>): void {
  const old = world.service(id).spec;
  world.updateService(id, { ...old, task: { ...old.task, ...changes } });
}

function listSlots({ world }: PlacedCluster, id: string): readonly string[] {
  return world
    .running(id)
    .map(({ slot, nodeId }) => `${id}.${slot} on ${nodeId}`)
    .sort();
}

test("services that are updated together keep their nodes, in whatever order tasks start and stop", async () => {
  const service = fc.record({
    count: fc.integer({ min: 1, max: 7 }),
    order: fc.constantFrom(...orders),
    parallelism: fc.nat(3),
  });
  const services = fc.array(service, { minLength: 2, maxLength: 4 });
  await fc.assert(
    fc.property(services, fc.nat(), async (shapes, seed) => {
      const cluster = new PlacedCluster();
      const ids = shapes.map((_, at) => `s${at}`);
      for (const [at, { count, ...config }] of shapes.entries())
        await cluster.create(`s${at}`, spec(count, config));
      const before = ids.flatMap((id) => listSlots(cluster, id));
      const random = createTestRandom(seed);
      const durationMs = () => 1 + random.below(2_000);
      cluster.world.plan = { ...healthyPlan, startMs: durationMs, stopMs: durationMs };
      for (const id of ids) update(cluster, id, newImage);
      await cluster.world.clock.advance(updateMs);
      for (const id of ids) expect(cluster.world.service(id).updateStatus?.state).toBe("completed");
      expect(ids.flatMap((id) => listSlots(cluster, id))).toEqual(before);
    }),
    { numRuns: 25 },
  );
});

const discardedTasks = {
  "a node was briefly down": async ({ world }: PlacedCluster) => {
    disconnectNodes(world, "w1");
    await world.clock.advance(5_000);
    reconnect(world, "w1");
  },
  "a failed update was rolled back": async (cluster: PlacedCluster) => {
    const end = { afterMs: 0, state: "failed" } as const;
    const isBroken = ({ spec }: Task) => spec.container.image === "broken";
    cluster.world.plan = { ...healthyPlan, end: (task) => (isBroken(task) ? end : null) };
    update(cluster, "web", { container: { ...newImage.container, image: "broken" } });
  },
};

test.each(Object.entries(discardedTasks))("an update keeps its nodes after %s", async (_, act) => {
  const cluster = new PlacedCluster();
  await cluster.create("web", spec(2, { order: "start-first", failureAction: "rollback" }));
  await cluster.create("other", spec(6, {}, placedBy("node.id!=w2")));
  await act(cluster);
  await cluster.world.clock.advance(updateMs);
  const before = listSlots(cluster, "web");
  expect(before).toEqual(["web.1 on m1", "web.2 on w1"]);
  update(cluster, "web", newImage);
  await cluster.world.clock.advance(updateMs);
  expect(cluster.world.service("web").updateStatus?.state).toBe("completed");
  expect(listSlots(cluster, "web")).toEqual(before);
});

test.each(orders)("a %s update still spreads a service over a new node", async (order) => {
  const cluster = new PlacedCluster();
  await cluster.create("web", spec(4, { order }));
  cluster.world.addNodes("w3");
  update(cluster, "web", newImage);
  await cluster.world.clock.advance(updateMs);
  expect(cluster.nodesOf("web")).toEqual(["m1", "w1", "w2", "w3"]);
});

test.each([
  ["a new image leaves a single task on its busy node", newImage, "m1"],
  ["a forced update moves it to the emptiest node", { forceUpdate: 1 }, "w1"],
  ["a new constraint moves it", placedBy("node.id==w2"), "w2"],
])("%s", async (_, changes, nodeId) => {
  const cluster = new PlacedCluster();
  await cluster.create("web", spec(1, {}));
  await cluster.create("other", spec(3, {}, placedBy("node.id==m1")));
  update(cluster, "web", changes);
  await cluster.world.clock.advance(updateMs);
  expect(cluster.nodesOf("web")).toEqual([nodeId]);
});

test("a new version is tried on the idle node on which the old one has failed", async () => {
  const cluster = new PlacedCluster();
  await cluster.create("other", spec(3, {}, placedBy("node.id==m1")));
  const end = { afterMs: 0, state: "failed" } as const;
  const fails = (task: Task) =>
    task.nodeId === "w1" && task.spec.container.image !== newImage.container.image;
  cluster.world.plan = { ...healthyPlan, end: (task) => (fails(task) ? end : null) };
  await cluster.create("web", spec(1, {}, placedBy("node.id!=w2")));
  await cluster.world.clock.advance(updateMs);
  expect(cluster.nodesOf("web")).toEqual(["m1"]);
  update(cluster, "web", newImage);
  await cluster.world.clock.advance(updateMs);
  expect(cluster.nodesOf("web")).toEqual(["w1"]);
});

test("a start-first update still counts the old task for the limit of replicas per node", async () => {
  const cluster = new PlacedCluster();
  const placement = { ...placedBy().placement, maxReplicas: 1 };
  await cluster.create("web", spec(1, { order: "start-first" }, { placement }));
  update(cluster, "web", newImage);
  await cluster.world.clock.advance(updateMs);
  expect(cluster.nodesOf("web")).toEqual(["w1"]);
});

test.each([1, 2])("a job continues on the same node if slot %d completes first", async (first) => {
  const cluster = new PlacedCluster();
  const end = ({ slot }: Task) =>
    ({ afterMs: slot === first ? 100 : 300, state: "complete" }) as const;
  cluster.world.plan = { ...healthyPlan, end };
  const mode = { kind: "replicated-job", maxConcurrent: 2, totalCompletions: 3 } as const;
  await cluster.create("job", testServiceSpec({ mode }));
  expect(cluster.world.tasks("job").find(({ slot }) => slot === 3)?.nodeId).toBe("w2");
});

test.each([
  [1, "m1"],
  [2, "w1"],
])("a job without a free node continues where slot %d has completed", async (first, nodeId) => {
  const cluster = new PlacedCluster();
  const end = ({ slot }: Task) =>
    ({ afterMs: slot === first ? 100 : 300, state: "complete" }) as const;
  cluster.world.plan = { ...healthyPlan, end };
  const mode = { kind: "replicated-job", maxConcurrent: 2, totalCompletions: 3 } as const;
  await cluster.create(
    "job",
    testServiceSpec({ mode, task: testTaskSpec(placedBy("node.id!=w2")) }),
  );
  expect(cluster.world.tasks("job").find(({ slot }) => slot === 3)?.nodeId).toBe(nodeId);
});
