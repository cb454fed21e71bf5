// A task that ends in a power failure or a reboot of its node is no fault of its version.
import { expect, test } from "vitest";
import { nsPerMs } from "../../lib/clock.ts";
import { defaultRestart, defaultUpdate } from "../../model/defaults.ts";
import { currentLevel } from "../../model/feature-level.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { type ExitCause, exitError } from "../../model/task-reason.ts";
import { updateRow } from "../../store/actions.ts";
import { updateService } from "../control/services.ts";
import { healthyPlan } from "../testing/cluster-fixture.ts";
import { PlacedCluster, replicas } from "../testing/placed-cluster.ts";
import { testDescription, testServiceSpec, testTaskSpec } from "../testing/rows.ts";

const monitorMs = 40_000;
const withNode = { kind: "ended-with-node" } as const;
const canary = { labels: { "shoal.canary": "1" } };
const never = { ...defaultRestart, condition: "none" } as const;

/** Starts an update from version 0 to version 1, which is rolled back if it fails. */
async function startUpdate(changes: Partial<ServiceSpec>, restart = defaultRestart) {
  const cluster = new PlacedCluster();
  const { world } = cluster;
  const { store, clock, proposer } = world;
  for (const id of ["m1", "w1", "w2"]) {
    world.setNode(id, { description: testDescription({ featureLevel: currentLevel }) });
  }
  const specOf = (forceUpdate: number) =>
    testServiceSpec({
      name: "web",
      ...replicas(2),
      ...changes,
      task: testTaskSpec({ forceUpdate, restart }),
      update: { ...defaultUpdate, failureAction: "rollback", monitorNs: monitorMs * nsPerMs },
    });
  await cluster.create("web", specOf(0));
  const { version } = world.service("web").meta;
  return {
    cluster,
    world,
    async begin() {
      proposer.commit(updateService(store.view(), "web", version, specOf(1), clock.now()).group);
      await clock.advance(2_000);
    },
    status: () => world.service("web").updateStatus,
    findNew: () => world.running("web").find(({ spec }) => spec.forceUpdate === 1) as Task,
    async end({ id }: Task, cause: ExitCause | null, thenMs: number) {
      const task = store.view().table("tasks").get(id) as Task;
      const failed = { state: "failed", exitCode: 137, appliedAt: clock.now() } as const;
      const status = { ...task.status, ...failed, ...exitError(137, cause) };
      proposer.commit([updateRow("tasks", task, { status })]);
      await clock.advance(thenMs);
    },
  };
}

const modes = [replicas(2), { mode: { kind: "global" } }] as const;

test.for(modes)("an update of a $mode.kind service continues after a reboot", async (mode) => {
  const web = await startUpdate(mode);
  await web.begin();
  await web.end(web.findNew(), withNode, 2 * monitorMs);
  expect(web.status()?.state).toBe("completed");
  const versions = web.world.running("web").map(({ spec }) => spec.forceUpdate);
  expect(versions).toEqual(mode.mode.kind === "global" ? [1, 1, 1] : [1, 1]);
});

test("the replacement of such a task is monitored in its place", async () => {
  const web = await startUpdate(replicas(1));
  await web.begin();
  await web.world.clock.advance(monitorMs / 2);
  await web.end(web.findNew(), withNode, monitorMs * 0.75);
  expect(web.status()?.state).toBe("updating");
  await web.end(web.findNew(), null, 2 * monitorMs);
  expect(web.status()?.state).toBe("rollback_completed");
});

test.for([false, true])("a canary is replaced after a reboot (node down: %s)", async (isDown) => {
  const web = await startUpdate(canary);
  await web.begin();
  const first = web.findNew();
  const nodeId = first.nodeId ?? "";
  if (isDown) {
    web.world.offlineNodes.add(nodeId);
    web.world.setNode(nodeId, { state: "down" });
    await web.world.clock.advance(8_000);
    web.world.offlineNodes.delete(nodeId);
    web.world.setNode(nodeId, { state: "ready" });
  }
  await web.end(first, withNode, 20_000);
  expect(web.status()).toMatchObject({ state: "updating", reason: { kind: "held" } });
  expect(web.findNew()).toMatchObject({ isCanary: true });
});

test.for([
  [{}, "early termination of task"],
  [canary, "has ended with its node, and its restart policy does not replace it"],
] as const)("%# an update fails if such a task is not restarted", async ([changes, message]) => {
  const web = await startUpdate(changes, never);
  await web.begin();
  await web.end(web.findNew(), withNode, 1_000);
  expect(web.status()?.state).toMatch(/^rollback_/);
  expect(web.status()?.message).toContain(message);
});

test.for([
  ["on-failure", "completed"],
  ["none", "rollback_completed"],
] as const)(
  "a reboot under a check job that restarts %s ends as %s",
  async ([condition, state]) => {
    const web = await startUpdate({ labels: { ...canary.labels, "shoal.canary.check": "smoke" } });
    const { world } = web;
    world.plan = {
      ...healthyPlan,
      end: ({ serviceId }) =>
        serviceId === "smoke" ? { afterMs: 5_000, state: "complete" } : null,
    };
    const mode = { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } as const;
    const task = testTaskSpec({ restart: { ...defaultRestart, condition } });
    await web.cluster.create("smoke", testServiceSpec({ mode, task }));
    await world.clock.advance(10_000);
    await web.begin();
    await web.end(world.running("smoke")[0] as Task, withNode, 3 * monitorMs);
    expect(web.status()?.state).toBe(state);
  },
);
