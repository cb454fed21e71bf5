import { expect, test } from "vitest";
import { runToCompletion } from "../../lib/steps.ts";
import { currentLevel } from "../../model/feature-level.ts";
import type { NodeCondition } from "../../model/node.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { filledDiskError, taskError } from "../../model/task-reason.ts";
import { removeRow, updateRow } from "../../store/actions.ts";
import { assessService } from "../health/service-health.ts";
import { PlacedCluster, placedBy, replicas } from "../testing/placed-cluster.ts";
import { testDescription, testServiceSpec, testTaskSpec } from "../testing/rows.ts";

const held = /^the service is held, because its task \w+ filled the disk of node/;

async function start(changes: Partial<ServiceSpec> = {}) {
  const cluster = new PlacedCluster();
  const { world } = cluster;
  const setCondition = (id: string, ...conditions: NodeCondition[]) =>
    world.setNode(id, {
      description: testDescription({ hostname: id, featureLevel: currentLevel, conditions }),
    });
  for (const id of ["m1", "w1", "w2"]) setCondition(id);
  await cluster.create("hog", testServiceSpec({ ...replicas(2), ...changes }));
  const settle = () => world.clock.advance(30_000);
  return {
    cluster,
    first: world.running("hog")[0] as Task,
    runningIds: () => world.running("hog").map(({ id }) => id),
    health: () =>
      runToCompletion(assessService(world.service("hog"), world.store.view(), world.clock.now())),
    async fill({ nodeId }: Task, filledBy?: string) {
      const cause = filledBy !== undefined && { filledBy };
      setCondition(nodeId ?? "", { kind: "disk-full", effect: "block", message: "", ...cause });
      await settle();
    },
    async heal({ nodeId }: Task) {
      setCondition(nodeId ?? "");
      await settle();
    },
    async fail(task: Task, error = filledDiskError("task: non-zero exit (1)")) {
      const status = { ...task.status, state: "failed", exitCode: 1, ...error } as const;
      world.proposer.commit([updateRow("tasks", task, { status })]);
      await settle();
    },
    async update(change: (spec: ServiceSpec) => Partial<ServiceSpec>) {
      const { spec } = world.service("hog");
      world.updateService("hog", { ...spec, ...change(spec) });
      await settle();
    },
  };
}

const force = ({ task }: ServiceSpec) => ({ task: { ...task, forceUpdate: task.forceUpdate + 1 } });

test.for<[string, (spec: ServiceSpec) => Partial<ServiceSpec>]>([
  ["--force", force],
  ["a limit", () => ({ labels: { "shoal.storage-opt.size": "1g" } })],
])("a service that filled a node keeps its other task, and is held until %s", async ([, cure]) => {
  const { cluster, first, runningIds, fail, update, health } = await start();
  const others = runningIds().filter((id) => id !== first.id);
  await fail(first);
  await update(() => replicas(3));
  expect(runningIds()).toEqual(others);
  expect(cluster.reasonsOf("hog")).toEqual(Array(2).fill(expect.stringMatching(held)));
  expect(health()).toMatchObject({
    state: "waiting",
    error: expect.stringMatching(held),
    advice: expect.stringMatching(/shoal.storage-opt.size=SIZE hog.*update --force hog/),
  });
  await update(cure);
  const started = cluster.world.tasks("hog").filter(({ runningAt }) => runningAt != null);
  const { specVersion } = cluster.world.service("hog");
  expect(started.filter((task) => task.specVersion !== specVersion)).toHaveLength(2);
  expect(runningIds()).toHaveLength(3);
});

test("the spec that filled a node is not advised, and stays held when its task is forgotten", async () => {
  const { cluster, first, runningIds, fail, update, health } = await start(replicas(1));
  const { world } = cluster;
  const { spec, specVersion } = world.service("hog");
  await fail(first);
  await update(() => ({ labels: { "shoal.storage-opt.size": "1g" } }));
  const service = world.service("hog");
  const updateStatus = service.updateStatus && {
    ...service.updateStatus,
    state: "paused" as const,
  };
  const previous = { previousSpec: spec, previousSpecVersion: specVersion };
  world.proposer.commit([
    updateRow("services", service, { updateStatus, ...previous }),
    removeRow("tasks", world.tasks("hog").find(({ id }) => id === first.id) as Task),
  ]);
  expect(health()).toMatchObject({
    state: "update-failed",
    advice: expect.stringMatching(/^Correct/),
  });
  await update(() => spec);
  await fail(world.running("hog")[0] as Task, taskError("task: non-zero exit (1)"));
  expect([runningIds(), health().error]).toEqual([[], expect.stringMatching(held)]);
});

test("a task that only ran on a full node is replaced", async () => {
  const { first, runningIds, fill, fail } = await start();
  await fill(first);
  await fail(first, taskError("task: non-zero exit (1)"));
  expect(runningIds()).toHaveLength(2);
});

test("a task that keeps running holds its service until its node has room again", async () => {
  const { first, runningIds, fill, heal, update } = await start();
  await fill(first, first.id);
  await update(() => replicas(3));
  expect(runningIds()).toHaveLength(2);
  await heal(first);
  expect(runningIds()).toHaveLength(3);
});

test("an update whose task fills a node stops no further task", async () => {
  const { cluster, runningIds, fill, update, health } = await start(replicas(3));
  const config = { parallelism: 1, delayNs: 50e9, monitorNs: 0, maxFailureRatio: 0 };
  await update((spec) => ({
    ...force(spec),
    update: { ...config, failureAction: "pause", order: "stop-first" },
  }));
  const { specVersion } = cluster.world.service("hog");
  const updated = cluster.world
    .running("hog")
    .find((task) => task.specVersion === specVersion) as Task;
  const before = runningIds();
  await fill(updated, updated.id);
  await cluster.world.clock.advance(200_000);
  expect(runningIds()).toEqual(before);
  expect(health()).toMatchObject({ state: "waiting", error: expect.stringMatching(held) });
});

test.for<[string, Partial<ServiceSpec>]>([
  ["is global", { mode: { kind: "global" } }],
  ["only one node can run", { task: testTaskSpec(placedBy("node.hostname==w1")) }],
])("a service that %s is not held", async ([, changes]) => {
  const { first, runningIds, fail } = await start(changes);
  const count = runningIds().length;
  await fail(first);
  expect(runningIds()).toHaveLength(count);
});
