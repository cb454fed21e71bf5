// Checks that a service makes progress when not all of its tasks fit, and that it moves off nodes
// where it fails.
import { expect, test } from "vitest";
import { defaultUpdate } from "../../model/defaults.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { allocatorController } from "../allocator/allocator.ts";
import { placementController } from "../placement/placement.ts";
import {
  type ClusterFixture,
  createClusterFixture,
  healthyPlan,
} from "../testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { orchestratorControllers } from "./controllers.ts";

const second = 1_000;
const hostPort: PublishedPort = {
  name: "",
  protocol: "tcp",
  target: 80,
  published: 8092,
  mode: "host",
};
const specOf = (version: number, changed: Partial<ServiceSpec> = {}): ServiceSpec =>
  testServiceSpec({ task: testTaskSpec({ forceUpdate: version }), ...changed });

function worldOf(...nodes: readonly string[]): ClusterFixture {
  const placement = [allocatorController, placementController];
  const world = createClusterFixture(orchestratorControllers, 1, 5, placement);
  world.addNodes(...nodes);
  return world;
}

test("an update reaches every running task, even if one replica does not fit", async () => {
  const world = worldOf("n1", "n2");
  const wanted = {
    mode: { kind: "replicated", replicas: 3 },
    ports: [hostPort],
  } as const;
  world.createService("web", specOf(0, wanted));
  await world.clock.advance(second);
  expect(world.running("web")).toHaveLength(2);
  for (const version of [1, 2, 3]) {
    world.updateService("web", specOf(version, wanted));
    await world.clock.advance(10 * second);
    expect(world.running("web").map(({ spec }) => spec.forceUpdate)).toEqual([version, version]);
    expect(world.service("web").updateStatus?.state).toBe("completed");
  }
});

const three = { kind: "replicated", replicas: 3 } as const;
test.each([
  [
    "stops the old one first on each node of a global service with a port",
    { kind: "global" },
    0,
    1,
  ],
  ["does so where every node has a task with the port", three, 0, 1],
  ["does so where every node has the most tasks that it may have", three, 1, 1],
  ["runs the new one first where a node is free", { kind: "replicated", replicas: 2 }, 1, 2],
] as const)("start-first %s", async (_what, mode, maxReplicas, mostAtOnce) => {
  const world = worldOf("n1", "n2", "n3");
  const changed = (version: number): ServiceSpec =>
    specOf(version, {
      mode,
      ports: maxReplicas === 0 ? [hostPort] : [],
      update: { ...defaultUpdate, order: "start-first" },
      task: testTaskSpec({
        forceUpdate: version,
        placement: { constraints: [], spreadOver: [], maxReplicas, platforms: [] },
      }),
    });
  world.createService("web", changed(0));
  await world.clock.advance(second);
  world.updateService("web", changed(1));
  await world.clock.advance(20 * second);
  const running = world.running("web");
  expect(running).toHaveLength(mode.kind === "global" ? 3 : mode.replicas);
  expect(running.every(({ spec }) => spec.forceUpdate === 1)).toBe(true);
  expect(world.service("web").updateStatus?.state).toBe("completed");
  expect(Math.max(...world.maxRunningBySlot.values())).toBe(mostAtOnce);
});

test("an update whose tasks fit nowhere stops one slot and waits", async () => {
  const world = worldOf("n1", "n2");
  const mode = { kind: "replicated", replicas: 3 } as const;
  world.createService("web", specOf(0, { mode }));
  await world.clock.advance(second);
  const placement = { constraints: ["node.labels.a==b"], spreadOver: [], maxReplicas: 0 };
  const task = testTaskSpec({ forceUpdate: 1, placement: { ...placement, platforms: [] } });
  world.updateService("web", specOf(1, { mode, task }));
  await world.clock.advance(60 * second);
  expect(world.running("web")).toHaveLength(2);
});

test("a service that fails five times on a node moves elsewhere, and its next version tries the node again", async () => {
  const world = worldOf("n1", "n2");
  world.createService("other", specOf(0, { name: "other" }));
  await world.clock.advance(second);
  const [busy = ""] = world.running("other").map(({ nodeId }) => nodeId ?? "");
  const bad = busy === "n1" ? "n2" : "n1";
  const failedOn: string[] = [];
  world.plan = {
    ...healthyPlan,
    end: ({ nodeId }) => (nodeId === bad ? { afterMs: 10, state: "failed" } : null),
  };
  world.store.watch(({ changes }) => {
    for (const { table, after } of changes) {
      if (table === "tasks" && after?.status.state === "failed") failedOn.push(after.id);
    }
  });
  const restart = { condition: "any", delayNs: 50e6, maxAttempts: null, windowNs: null } as const;
  const task = (forceUpdate: number) => testTaskSpec({ forceUpdate, restart });
  world.createService("web", specOf(0, { task: task(0) }));
  await world.clock.advance(20 * second);
  expect(world.running("web").map(({ nodeId }) => nodeId)).toEqual([busy]);
  expect(new Set(failedOn).size).toBe(5);
  world.updateService("web", specOf(1, { task: task(1) }));
  await world.clock.advance(20 * second);
  expect(new Set(failedOn).size).toBeGreaterThan(5);
});
