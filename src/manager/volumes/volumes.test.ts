import { describe, expect, test } from "vitest";
import { featureLevels } from "../../model/feature-level.ts";
import type { ManagedVolume } from "../../model/managed-volume.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { Labels } from "../../model/stored.ts";
import type { Mount } from "../../model/task.ts";
import { validateServiceSpec } from "../../model/validate.ts";
import { removeRow } from "../../store/actions.ts";
import type { AssignmentReport } from "../../wire/volumes.ts";
import { checkVolumeDeclarations, forgetVolume, moveVolume } from "../control/volumes.ts";
import { orchestratorControllers } from "../orchestrator/controllers.ts";
import { placementController } from "../placement/placement.ts";
import { createClusterFixture, healthyPlan } from "../testing/cluster-fixture.ts";
import { createTestRandom } from "../testing/random.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { testVolumeMount } from "../testing/volume-fixture.ts";
import { volumeAssignments } from "./assignments.ts";
import { volumeController } from "./controller.ts";
import { volumeDeclarationController } from "./declare.ts";
import { requireVolume } from "./lookup.ts";
import { storeLocation, storeReport } from "./reports.ts";

const follow = { "shoal.volume": "follow" };
const nodeIds = ["n1", "n2", "n3"];

function spec(mounts: readonly Mount[], changes: Partial<ServiceSpec> = {}): ServiceSpec {
  const task = testTaskSpec();
  return testServiceSpec({
    name: "db",
    mode: { kind: "replicated", replicas: 1 },
    task: { ...task, container: { ...task.container, mounts } },
    ...changes,
  });
}

/** Returns a cluster whose nodes complete every volume assignment. */
function createCluster() {
  const controllers = [...orchestratorControllers, volumeDeclarationController, volumeController];
  const fixture = createClusterFixture(controllers, 1, 5, [placementController]);
  const { store, proposer, clock } = fixture;
  fixture.addNodes(...nodeIds);
  for (const id of nodeIds) {
    const { description } = fixture.node(id);
    const featureLevel = featureLevels.storage;
    fixture.setNode(id, { description: description && { ...description, featureLevel } });
  }
  const report = (nodeId: string, result: AssignmentReport) => {
    const action = storeReport(result, nodeId, store.view(), clock.now());
    if (action !== null) proposer.commit([action]);
  };
  const respond = (nodeId: string) => {
    for (const job of volumeAssignments(store.view(), nodeId)) {
      const { volumeId } = job;
      if (job.role === "probe") {
        const view = store.view();
        proposer.commit([storeLocation(requireVolume(view, job.name), new Map(), view)]);
      } else if (job.role === "holder") {
        report(nodeId, { ...job, kind: "holder", problem: null, sizeBytes: 1 });
      } else if (job.role === "target") report(nodeId, { ...job, kind: "target", error: null });
      else if (job.role === "old")
        report(nodeId, { kind: "set-aside", volumeId, copyId: job.copyId });
    }
  };
  return {
    fixture,
    random: createTestRandom(7),
    volume: (name: string): ManagedVolume => requireVolume(store.view(), name),
    drain(id: string) {
      fixture.setNode(id, { spec: { ...fixture.node(id).spec, availability: "drain" } });
    },
    /** Advances the time, and calls `observe` after every step. */
    async run(durationMs: number, observe: () => void = () => {}) {
      for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 100) {
        await clock.advance(100);
        for (const id of nodeIds) if (store.view().table("nodes").get(id)) respond(id);
        observe();
      }
    },
  };
}

describe("a spec is refused", () => {
  const withOptions = (name: string, options: Labels): Mount => {
    const volume = { noCopy: false, subpath: "", labels: follow, driver: { name, options } };
    return { ...testVolumeMount("db", follow), volume };
  };
  test.for([
    [spec([testVolumeMount("db", follow)], { mode: { kind: "global" } }), "a global service"],
    [spec([{ ...testVolumeMount("db", follow), source: null }]), "has no name"],
    [spec([testVolumeMount("db-{{.Node.ID}}", follow)]), "changes with the node or task"],
    [spec([testVolumeMount("db", { "shoal.volume": "yes" })]), "expected pinned or follow"],
    [spec([testVolumeMount("db", { "shoal.volume.standby": "5m" })]), "requires shoal.volume"],
    [spec([withOptions("rclone", {})]), "uses the driver rclone"],
    [spec([withOptions("local", { type: "nfs", device: ":/" })]), "has mount options"],
  ] as const)("with %# the reason $1", ([refused, reason]) => {
    expect(() => validateServiceSpec(refused)).toThrow(reason);
  });
});

test("adding the label adopts the copy under the running task without restarting it", async () => {
  const { fixture, run, volume } = createCluster();
  fixture.createService("db", spec([{ ...testVolumeMount("db", {}), volume: null }]));
  await run(500);
  const [task] = fixture.running("db");
  fixture.updateService("db", spec([testVolumeMount("db", follow)]));
  await run(2_000);
  expect(volume("db")).toMatchObject({ state: "ready", nodeId: task?.nodeId });
  expect(fixture.running("db").map(({ id }) => id)).toEqual([task?.id]);
});

test("the label is refused while replicas use separate copies", async () => {
  const { fixture, run } = createCluster();
  const mode = { kind: "replicated", replicas: 2 } as const;
  fixture.createService("db", spec([testVolumeMount("db", {})], { mode }));
  await run(500);
  const labelled = spec([testVolumeMount("db", follow)], { mode });
  expect(() =>
    checkVolumeDeclarations(fixture.store.view(), labelled, fixture.service("db")),
  ).toThrow(/separate copies of it on n\d and n\d/);
});

test("a drain stops only one member of a replicated database at a time", async () => {
  const { fixture, run, drain, volume, random } = createCluster();
  const mode = { kind: "replicated", replicas: 3 } as const;
  fixture.createService("db", spec([testVolumeMount("db-{{.Task.Slot}}", follow)], { mode }));
  await run(1_000);
  for (const name of ["db-1", "db-2", "db-3"].filter((one) => volume(one).nodeId !== "n1")) {
    const { group } = moveVolume(fixture.store.view(), name, "n1", fixture.clock.now(), random);
    fixture.proposer.commit(group);
    await run(2_000);
  }
  expect(fixture.running("db").map(({ nodeId }) => nodeId)).toEqual(["n1", "n1", "n1"]);
  fixture.plan = { ...healthyPlan, startMs: () => 2_000 };
  drain("n1");
  await run(12_000, () => expect(fixture.running("db").length).toBeGreaterThanOrEqual(2));
  expect(fixture.running("db").filter(({ nodeId }) => nodeId !== "n1")).toHaveLength(3);
});

test("a move restarts a task whose restart condition is none", async () => {
  const { fixture, run, drain, volume } = createCluster();
  const base = spec([testVolumeMount("db", follow)]);
  const restart = { condition: "none", delayNs: null, maxAttempts: null, windowNs: null } as const;
  fixture.createService("db", { ...base, task: { ...base.task, restart } });
  await run(1_000);
  drain(volume("db").nodeId ?? "");
  await run(2_000);
  expect(volume("db").generation).toBe(2);
  expect(fixture.running("db").map(({ nodeId }) => nodeId)).toEqual([volume("db").nodeId]);
});

test("after its node is removed, a task waits until the volume is forgotten", async () => {
  const { fixture, run, volume, random } = createCluster();
  fixture.createService("db", spec([testVolumeMount("db", follow)]));
  await run(1_000);
  expect(() => forgetVolume(fixture.store.view(), "db", random)).toThrow("service db declares it");
  fixture.proposer.commit([removeRow("nodes", fixture.node(volume("db").nodeId ?? ""))]);
  await run(10_000);
  const waiting = fixture.tasks("db").find(({ status }) => status.state === "pending");
  expect(waiting?.status.error).toMatch(/volume db was on n\d, which was removed from the swarm/);
  fixture.proposer.commit(forgetVolume(fixture.store.view(), "db", random).group);
  await run(1_000);
  expect(fixture.running("db")).toHaveLength(1);
});

test("a node cannot report on a copy that it was not assigned", async () => {
  const { fixture, run, volume } = createCluster();
  fixture.createService("db", spec([testVolumeMount("db", follow)]));
  await run(1_000);
  const { id: volumeId, copyId, nodeId } = volume("db");
  const other = nodeIds.find((id) => id !== nodeId) ?? "";
  const removed = { kind: "removed", volumeId, copyId } as const;
  expect(storeReport(removed, other, fixture.store.view(), fixture.clock.now())).toBeNull();
});
