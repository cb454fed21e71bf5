import { describe, expect, test } from "vitest";
import { doubtLocations } from "../../features/volumes/control/locate.ts";
import {
  constrained,
  createCluster,
  follow,
  spec,
} from "../../features/volumes/control/testing/volume-cluster.ts";
import { testVolumeMount } from "../../features/volumes/control/testing/volume-fixture.ts";
import { runToCompletion } from "../../lib/steps.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { taskNotice } from "../../model/task-notice.ts";
import { assessService } from "../health/service-health.ts";
import { correctRestoredRows } from "./restored-rows.ts";

const plain = spec([testVolumeMount("data", {})]);
const global: ServiceSpec = { ...plain, mode: { kind: "global" } };

/** Starts the service on n1, and restores the swarm on a host that takes the place of n1. */
async function restore(first: ServiceSpec, volumes: readonly string[] = []) {
  const cluster = createCluster();
  const { fixture, run } = cluster;
  const { store, clock, proposer } = fixture;
  fixture.createService("db", first === global ? first : constrained(first, "node.hostname==n1"));
  await run(2_000);
  if (first !== global) fixture.updateService("db", first);
  await run(2_000);
  const hosts = {
    isReplaced: (nodeId: string) => nodeId === "n1",
    hasVolume: (_nodeId: string, name: string) => volumes.includes(name),
  };
  const view = store.view();
  proposer.commit([...correctRestoredRows(view, hosts, clock.now()), ...doubtLocations(view)]);
  const listNodes = () => fixture.running("db").map(({ nodeId }) => nodeId);
  expect(listNodes()).not.toContain("n1");
  // The simulated nodes first report that they have no managed volume, and later that they have all.
  await run(100);
  await clock.advance(20_000);
  return {
    ...cluster,
    listNodes,
    explain: () => runToCompletion(assessService(fixture.service("db"), store.view(), clock.now())),
    async update(changes: Partial<ServiceSpec["task"]>) {
      fixture.updateService("db", { ...first, task: { ...first.task, ...changes } });
      await run(30_000);
    },
  };
}

describe("after a restore on a host that lacks a volume", () => {
  test("the service of a managed volume waits, and names the commands that recover it", async () => {
    const { explain } = await restore(spec([testVolumeMount("db", follow)]));
    expect(explain()).toMatchObject({
      state: "waiting",
      running: 0,
      error: expect.stringContaining("shoal volume adopt db"),
    });
  });

  test.each([
    ["replicated", plain, 0],
    ["global", global, 2],
  ])("the task of a %s service waits for a forced update", async (_, first, running) => {
    const { explain, fixture, listNodes, update } = await restore(first);
    await fixture.clock.advance(24 * 60 * 60_000);
    expect(explain()).toMatchObject({
      state: "waiting",
      running,
      error: expect.stringMatching(/without volume data .*"shoal service update --force db"/),
    });
    await update({ container: { ...first.task.container, image: "app:2" } });
    expect(listNodes()).not.toContain("n1");
    await update({ forceUpdate: 1 });
    expect(listNodes()).toContain("n1");
    // A rollback brings back the earlier counter, but the slot has data again.
    await update({ forceUpdate: 0 });
    expect(listNodes()).toContain("n1");
  });

  test("a task that was released says that its volume may be empty", async () => {
    const { fixture, update } = await restore(plain);
    await update({ forceUpdate: 1 });
    expect(fixture.running("db").map(taskNotice)).toEqual([
      expect.stringContaining("restored without volume data"),
    ]);
  });

  test("a drain lets the task start on another node", async () => {
    const { drain, listNodes, run } = await restore(plain);
    drain("n1");
    await run(2_000);
    expect(listNodes()).toHaveLength(1);
  });
});

test.each([
  ["the host has its volume", plain, ["data"]],
  ["the host has the volume of its slot", spec([testVolumeMount("d{{.Task.Slot}}", {})]), ["d1"]],
  ["its data is disposable", { ...plain, labels: { "shoal.data-wait": "0s" } }, []],
  ["it has no volume", spec([]), []],
])("a task is replaced at once if %s", async (_, first, volumes) => {
  const { explain } = await restore(first, volumes);
  expect(explain()).toMatchObject({ state: "healthy", running: 1, recentFailures: 0 });
});

test("the other nodes are told which of their tasks must already exist", async () => {
  const { fixture } = await restore(global, ["data"]);
  const flags = fixture.running("db").map(({ nodeId, isRestored }) => `${nodeId} ${isRestored}`);
  expect(flags.sort()).toEqual(["n1 undefined", "n2 true", "n3 true"]);
});
