// Checks that reading only the unsettled slots changes no result. Random commands run against a real
// store and loop, and each result is compared with that of a view whose stamps reveal no changes.
import { isDeepStrictEqual } from "node:util";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { after } from "../../lib/clock.ts";
import { runToCompletion } from "../../lib/steps.ts";
import type { Node, NodeCondition } from "../../model/node.ts";
import type { ServiceSpec, UpdateConfig } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { removeRow, updateRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { View } from "../../store/types.ts";
import type { Controller } from "../common/controller.ts";
import { countTasksInSteps } from "../control/task-counts.ts";
import { listCurrentImages } from "../control/used-images.ts";
import { surveyTasks } from "../health/task-survey.ts";
import { placementController } from "../placement/placement.ts";
import {
  type ClusterFixture,
  createClusterFixture,
  healthyPlan,
} from "../testing/cluster-fixture.ts";
import { createTestRandom } from "../testing/random.ts";
import { testDescription, testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { takeCensus } from "./census.ts";
import { orchestratorControllers } from "./controllers.ts";
import { globalController } from "./global.ts";
import { replicatedController } from "./replicated.ts";

/** Returns a view of the same rows for which no cache is valid. */
function withoutStamps(view: View): View {
  const table: View["table"] = (name) => {
    const rows = view.table(name);
    return {
      size: rows.size,
      get: (id) => rows.get(id),
      all: () => rows.all(),
      withIdPrefix: (prefix) => rows.withIdPrefix(prefix),
      by: (index, value) => rows.by(index, value),
      count: (index, value) => rows.count(index, value),
      stamp: () => ({}),
    };
  };
  return { index: view.index, features: view.features, table };
}

const nodeIds = ["n1", "n2", "n3", "n4", "n5", "n6"];
const fullDisk: NodeCondition = { kind: "disk-full", effect: "block", message: "the disk is full" };
const nodeChanges: Record<string, (node: Node) => Partial<Node>> = {
  down: () => ({ state: "down" }),
  shutdown: () => ({ state: "disconnected", hostShutdown: true }),
  drain: ({ spec }) => ({ spec: { ...spec, availability: "drain" } }),
  pause: ({ spec }) => ({ spec: { ...spec, availability: "pause" } }),
  label: ({ spec }) => ({ spec: { ...spec, labels: { zone: "b" } } }),
  block: ({ id }) => ({ description: testDescription({ hostname: id, conditions: [fullDisk] }) }),
  repair: ({ id, spec }) => ({
    state: "ready",
    hostShutdown: false,
    spec: { ...spec, availability: "active", labels: {} },
    description: testDescription({ hostname: id }),
  }),
};
const taskChanges: Record<string, (task: Task, now: Task["status"]["at"]) => Partial<Task>> = {
  fail: ({ status }, at) => ({ status: { ...status, state: "failed", at, appliedAt: at } }),
  exit: ({ status }, at) => ({ status: { ...status, state: "complete", at, appliedAt: at } }),
  unready: ({ status }) => ({ status: { ...status, isUnready: true } }),
  evict: () => ({ isEvicted: true }),
};

const updateConfig: fc.Arbitrary<UpdateConfig> = fc.record({
  parallelism: fc.constantFrom(1, 1, 2, 0),
  delayNs: fc.constantFrom(0, 1e9),
  failureAction: fc.constantFrom("pause", "continue", "rollback"),
  monitorNs: fc.constantFrom(0, 1e9, 5e9),
  maxFailureRatio: fc.constantFrom(0, 0.2, 0.5),
  order: fc.constantFrom("stop-first", "start-first"),
});

type Command = (world: ClusterFixture) => unknown;

/** Returns a command that a failure prints with its name and arguments. */
function command<T extends unknown[]>(
  name: string,
  values: { [K in keyof T]: fc.Arbitrary<T[K]> },
  run: (world: ClusterFixture, ...args: T) => unknown,
): fc.Arbitrary<Command> {
  return fc.tuple<T>(...values).map((args) =>
    Object.assign((world: ClusterFixture) => run(world, ...args), {
      [fc.toStringMethod]: () => `${name} ${JSON.stringify(args)}`,
    }),
  );
}

function changeSpec(world: ClusterFixture, change: (spec: ServiceSpec) => Partial<ServiceSpec>) {
  const { spec } = world.service("web");
  world.updateService("web", { ...spec, ...change(spec) });
}

const anyNode = fc.constantFrom(...nodeIds);
const commands = fc.oneof(
  command("scale", [fc.nat(12)], (world, replicas) =>
    changeSpec(world, ({ mode }) =>
      mode.kind === "replicated" ? { mode: { ...mode, replicas } } : {},
    ),
  ),
  command("update", [fc.nat(3), updateConfig], (world, version, update) =>
    changeSpec(world, ({ task }) => ({
      task: { ...task, container: { ...task.container, image: `app:${version}` } },
      update,
      rollback: update,
    })),
  ),
  command("constrain", [fc.constantFrom("node.labels.zone!=b", "node.id!=n1")], (world, rule) =>
    changeSpec(world, ({ task }) => ({
      task: {
        ...task,
        placement: { constraints: [rule], spreadOver: [], maxReplicas: 0, platforms: [] },
      },
    })),
  ),
  command(
    "label",
    [fc.constantFrom({}, { "shoal.canary": "1" }, { "shoal.drain": "stop-first" })],
    (world, labels) => changeSpec(world, () => ({ labels })),
  ),
  command("node", [anyNode, fc.constantFrom(...Object.keys(nodeChanges))], (world, id, name) => {
    if (world.store.view().table("nodes").get(id) === undefined) return world.addNodes(id);
    if (name === "down") world.offlineNodes.add(id);
    world.setNode(id, present(nodeChanges[name], name)(world.node(id)));
    if (name === "repair") world.restorePower(id);
  }),
  command("remove node", [anyNode], (world, id) => {
    const node = world.store.view().table("nodes").get(id);
    if (node !== undefined) world.proposer.commit([removeRow("nodes", node)]);
  }),
  command("task", [fc.nat(), fc.constantFrom(...Object.keys(taskChanges))], (world, at, name) => {
    const running = world.running("web");
    const task = running[at % running.length];
    if (task === undefined) return;
    const changed = present(taskChanges[name], name)(task, world.clock.now());
    world.proposer.commit([updateRow("tasks", task, changed)]);
  }),
);

function readResults(view: View, now: Task["status"]["at"]) {
  const service = present(view.table("services").get("web"), "the service");
  return {
    survey: runToCompletion(surveyTasks(service, view, now)),
    counts: runToCompletion(countTasksInSteps(view, ["web"])),
    images: [...runToCompletion(listCurrentImages(view))].sort(),
  };
}

test.each(["replicated", "global"] as const)(
  "the census of a %s service changes no decision, verdict or count",
  async (kind) => {
    const original = kind === "global" ? globalController : replicatedController;
    const met = { current: 0, outdated: 0, updated: 0 };
    const steps = fc.array(fc.tuple(commands, fc.constantFrom(0, 60, 1_500, 4_000, 1_000_000)), {
      maxLength: 12,
      size: "max",
    });
    await fc.assert(
      fc.property(steps, fc.integer(), fc.boolean(), async (planned, seed, restarts) => {
        const differences: unknown[][] = [];
        const compare = <T>(view: View, read: (view: View) => T): void => {
          const results = [read(view), read(withoutStamps(view))];
          if (!isDeepStrictEqual(results[0], results[1])) differences.push(results);
        };
        const checked: Controller = {
          name: original.name,
          keysAtStart: original.keysAtStart,
          keysForChange: original.keysForChange,
          reconcile(key, view, now, random) {
            compare(view, (one) => original.reconcile(key, one, now, createTestRandom()));
            const service = present(view.table("services").get(key), "the service");
            const counts = runToCompletion(takeCensus(service, view, now))?.counts;
            for (const name of ["current", "outdated", "updated"] as const)
              met[name] += counts?.[name] ?? 0;
            return original.reconcile(key, view, now, random);
          },
        };
        const controllers = orchestratorControllers.map((one) =>
          one === original ? checked : one,
        );
        const world = createClusterFixture(controllers, seed, 5, [placementController]);
        world.plan = {
          ...healthyPlan,
          stopMs: () => 300,
          // Version 3 fails once in some slots.
          end: ({ spec, id, pastFailures }) =>
            spec.container.image === "app:3" && id < "g" && pastFailures === undefined
              ? { afterMs: id < "8" ? 0 : 2_000, state: "failed" }
              : null,
        };
        world.addNodes(...nodeIds);
        const mode = kind === "global" ? ({ kind } as const) : ({ kind, replicas: 11 } as const);
        const restart = { condition: "none", delayNs: 0, maxAttempts: 0, windowNs: 0 } as const;
        const task = testTaskSpec(restarts ? {} : { restart });
        world.createService("web", testServiceSpec({ mode, task }));
        await world.clock.advance(1_000);
        for (const [run, waitMs] of planned) {
          const [earlier, before] = [world.store.pin(), world.clock.now()];
          run(world);
          await world.clock.advance(Math.min(waitMs, 4_000));
          // Readers also come with a later time, an earlier time, and an earlier view.
          const readings = [
            [world.store.view(), after(world.clock.now(), waitMs)],
            [world.store.view(), world.clock.now()],
            [earlier.view, before],
          ] as const;
          for (const [view, now] of readings) {
            compare(view, (one) => original.reconcile("web", one, now, createTestRandom()));
            compare(view, (one) => readResults(one, now));
          }
          earlier.release();
        }
        world.loop.stop();
        for (const [actual, expected] of differences) expect(actual).toStrictEqual(expected);
      }),
      { numRuns: 60 },
    );
    expect(Math.min(...Object.values(met))).toBeGreaterThan(0);
  },
  120_000,
);

async function startService(replicas: number): Promise<ClusterFixture> {
  const world = createClusterFixture(orchestratorControllers);
  world.addNodes("n1", "n2");
  world.createService("web", testServiceSpec({ mode: { kind: "replicated", replicas } }));
  await world.clock.advance(1_000);
  world.loop.stop();
  return world;
}

test("a copy of the store has its own census", async () => {
  const world = await startService(4);
  const countSettled = (view: View) =>
    runToCompletion(takeCensus(world.service("web"), view, world.clock.now()))?.settledCount;
  const copy = createStore([]);
  copy.load(world.store.save());
  expect(countSettled(copy.view())).toBe(4);
  world.setNode("n1", { state: "down" });
  expect([world.store.view(), copy.view()].map(countSettled)).toEqual([2, 4]);
});

test("a census that another reader overtakes describes its own view", async () => {
  const world = await startService(4);
  const take = (view: View) => takeCensus(world.service("web"), view, world.clock.now());
  runToCompletion(take(world.store.view()));
  world.setNode("n1", { spec: { ...world.node("n1").spec, name: "first" } });
  const { view, release } = world.store.pin();
  const paused = take(view);
  expect(paused.next().done).toBe(false);
  world.setNode("n2", { state: "down" });
  expect(runToCompletion(take(world.store.view()))?.settledCount).toBe(2);
  expect(runToCompletion(paused)?.settledCount).toBe(4);
  release();
  expect(runToCompletion(take(world.store.view()))?.settledCount).toBe(2);
});
