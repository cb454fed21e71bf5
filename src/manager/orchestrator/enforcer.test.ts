import { describe, expect, test } from "vitest";
import { updateRow } from "../../store/actions.ts";
import { type ClusterFixture, createClusterFixture } from "../testing/cluster-fixture.ts";
import { testDescription, testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

const second = 1_000;
async function worldOf(
  task: ReturnType<typeof testTaskSpec>,
  replicas: number,
): Promise<ClusterFixture> {
  const world = createClusterFixture(orchestratorControllers);
  world.addNodes("n1", "n2");
  world.createService("web", testServiceSpec({ mode: { kind: "replicated", replicas }, task }));
  await world.clock.advance(second);
  return world;
}

describe("a node that changed", () => {
  test("loses tasks whose constraints it no longer meets", async () => {
    const placement = {
      constraints: ["node.labels.bad!=yes"],
      spreadOver: [],
      maxReplicas: 0,
      platforms: [],
    };
    const world = await worldOf(testTaskSpec({ placement }), 2);
    const { spec } = world.node("n1");
    world.setNode("n1", { spec: { ...spec, labels: { bad: "yes" } } });
    await world.clock.advance(0);
    const task = world.tasks("web").find(({ status }) => status.state === "rejected");
    expect(task?.nodeId).toBe("n1");
    expect(task?.status.error).toBe("assigned node no longer meets constraints");
    expect(task?.desired).toBe("shutdown");
  });

  test("rejects a task with a reason if the constraint was added after the task", async () => {
    const task = testTaskSpec();
    const world = await worldOf(task, 2);
    for (const id of ["n1", "n2"]) {
      world.setNode(id, { spec: { ...world.node(id).spec, labels: { pool: "x" } } });
    }
    const constraints = ["node.labels.pool==x"];
    const placement = { constraints, spreadOver: [], maxReplicas: 0, platforms: [] };
    const mode = { kind: "replicated", replicas: 2 } as const;
    world.updateService("web", testServiceSpec({ mode, task: { ...task, placement } }));
    await world.clock.advance(second);
    expect(world.tasks("web")).toHaveLength(2);
    world.setNode("n1", { spec: { ...world.node("n1").spec, labels: {} } });
    await world.clock.advance(0);
    const moved = world.tasks("web").find(({ nodeId }) => nodeId === "n1");
    expect(moved?.status).toMatchObject({
      state: "rejected",
      error: "assigned node no longer meets constraints",
    });
  });

  test("loses tasks that no longer fit, keeping the oldest", async () => {
    const reservations = { nanoCpus: 1e9, memoryBytes: 0 };
    const world = await worldOf(testTaskSpec({ reservations }), 4);
    const resources = { nanoCpus: 1e9, memoryBytes: 1e9 };
    world.setNode("n1", { description: testDescription({ resources, hostname: "n1" }) });
    await world.clock.advance(0);
    const rejected = world.tasks("web").filter(({ status }) => status.state === "rejected");
    expect(rejected.map(({ nodeId }) => nodeId)).toEqual(["n1"]);
  });
});

test("a node that lost a named resource loses the task that had it", async () => {
  const world = await worldOf(testTaskSpec(), 4);
  const gpu = (name: string) => [{ kind: "gpu", value: null, name }];
  const [first, second] = world.tasks("web").filter(({ nodeId }) => nodeId === "n1");
  if (first === undefined || second === undefined) throw new Error("two tasks are on n1");
  world.proposer.commit([updateRow("tasks", first, { genericResources: gpu("a") })]);
  world.proposer.commit([updateRow("tasks", second, { genericResources: gpu("b") })]);
  world.setNode("n1", {
    description: testDescription({ hostname: "n1", genericResources: gpu("b") }),
  });
  await world.clock.advance(0);
  const rejected = world.tasks("web").filter(({ status }) => status.state === "rejected");
  expect(rejected.map(({ id }) => id)).toEqual([first.id]);
});

describe("a node that is lost", () => {
  test("orphans its tasks when it is removed", async () => {
    const world = await worldOf(testTaskSpec(), 2);
    world.loop.stop();
    const { meta } = world.node("n1");
    world.offlineNodes.add("n1");
    world.proposer.commit([{ table: "nodes", kind: "remove", id: "n1", expect: meta.version }]);
    world.loop.start();
    await world.clock.advance(second);
    const old = world.tasks("web").filter(({ nodeId }) => nodeId === "n1");
    expect(old.map(({ status }) => status.state)).toEqual(["orphaned"]);
    expect(world.running("web")).toHaveLength(2);
  });

  test("orphans its tasks after it has been down for a day, and not earlier", async () => {
    const world = await worldOf(testTaskSpec(), 2);
    world.offlineNodes.add("n1");
    world.setNode("n1", { state: "down" });
    const states = (): string[] =>
      world
        .tasks("web")
        .filter(({ nodeId }) => nodeId === "n1")
        .map(({ status }) => status.state);
    await world.clock.advance(23 * 3600 * second);
    expect(states()).toEqual(["running"]);
    await world.clock.advance(3600 * second);
    expect(states()).toEqual(["orphaned"]);
  });
});
