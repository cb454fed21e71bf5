import { describe, expect, test } from "vitest";
import { healthyPlan } from "../../../manager/testing/cluster-fixture.ts";
import { defaultUpdate } from "../../../model/defaults.ts";
import type { Labels } from "../../../model/stored.ts";
import type { Mount } from "../../../model/task.ts";
import { validateServiceSpec } from "../../../model/validate.ts";
import { removeRow } from "../../../store/actions.ts";
import { findSpareCopy } from "../model/copies.ts";
import { volumeAssignments } from "./assignments.ts";
import { withSchedule } from "./backups/controller.ts";
import { storeReport } from "./reports.ts";
import { volumeNoticeText } from "./status.ts";
import { constrained, createCluster, follow, nodeIds, spec } from "./testing/volume-cluster.ts";
import { testCopy, testVolumeMount } from "./testing/volume-fixture.ts";
import { newTransfer } from "./transfers.ts";
import {
  adoptVolume,
  checkVolumeDeclarations,
  forgetVolume,
  moveVolume,
  promoteStandby,
} from "./volumes.ts";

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

test("a drain names the service whose constraints exclude all other nodes", async () => {
  const { fixture, run, volume } = createCluster();
  const base = spec([testVolumeMount("db", follow)]);
  fixture.createService("db", constrained(base, "node.id==n1"));
  await run(1_000);
  fixture.setNode("n1", { spec: { ...fixture.node("n1").spec, availability: "drain" } });
  await run(1_000);
  expect(volumeNoticeText(volume("db"), fixture.store.view())).toContain(
    "no active node meets the constraints of service db",
  );
});

test.for(["service", "node"])(
  "after a change to the %s breaks a constraint, the task runs until its volume is copied",
  async (changed) => {
    const { fixture, run, volume } = createCluster();
    const setZone = (id: string, zone: string) =>
      fixture.setNode(id, { spec: { ...fixture.node(id).spec, labels: { zone } } });
    const base = spec([testVolumeMount("db", follow)]);
    setZone("n1", "a");
    fixture.createService("db", constrained(base, "node.labels.zone==a"));
    await run(1_000);
    const [before] = fixture.running("db");
    if (changed === "node") setZone("n1", "b");
    else fixture.updateService("db", constrained(base, "node.labels.zone==c"));
    await run(1_000);
    expect(volumeNoticeText(volume("db"), fixture.store.view())).toContain("waits to leave");
    setZone("n2", changed === "node" ? "a" : "c");
    await fixture.clock.advance(20_000);
    expect(volume("db").transfer).toMatchObject({ nodeId: "n2", phase: "copying" });
    expect(fixture.running("db").map(({ id }) => id)).toEqual([before?.id]);
    await run(20_000);
    expect(fixture.running("db").map(({ nodeId }) => nodeId)).toEqual(["n2"]);
    expect(fixture.service("db").updateStatus?.state ?? "completed").toBe("completed");
  },
);

test("a start-first update stops first if the volume's node has no room for both tasks", async () => {
  const { fixture, run } = createCluster();
  const update = { ...defaultUpdate, order: "start-first" } as const;
  const base = constrained(spec([testVolumeMount("db", follow)], { update }), "node.id!=n3", 1);
  fixture.createService("db", base);
  await run(1_000);
  fixture.updateService("db", { ...base, task: { ...base.task, forceUpdate: 1 } });
  await run(2_000);
  expect(fixture.running("db").map((task) => task.spec.forceUpdate)).toEqual([1]);
});

test("volumes on different nodes move together when a task mounts them", async () => {
  const { fixture, run, volume } = createCluster();
  const mounts = [testVolumeMount("a", follow), testVolumeMount("b", { "shoal.volume": "pinned" })];
  for (const [index, mount] of mounts.entries()) {
    fixture.createService("db", constrained(spec([mount]), `node.id==n${index + 1}`));
    await run(1_000);
    fixture.proposer.commit([removeRow("services", fixture.service("db"))]);
    await run(1_000);
  }
  fixture.createService("both", spec(mounts, { name: "both" }));
  await run(3_000);
  expect(volume("a").nodeId).toBe("n2");
  expect(fixture.running("both")).toHaveLength(1);
});

describe("a volume that two services use on different nodes", () => {
  async function createServices() {
    const cluster = createCluster();
    for (const id of ["n1", "n2"]) {
      const base = spec([testVolumeMount("db", {})], { name: id });
      cluster.fixture.createService(id, constrained(base, `node.id==${id}`));
    }
    await cluster.run(1_000);
    return cluster;
  }

  test("cannot be managed while both run", async () => {
    const { fixture } = await createServices();
    const labelled = spec([testVolumeMount("db", follow)], { name: "n1" });
    expect(() =>
      checkVolumeDeclarations(fixture.store.view(), labelled, fixture.service("n1")),
    ).toThrow(/separate copies of it on n\d and n\d/);
  });

  test.for([
    [["n1"], { state: "ready", nodeId: "n2" }],
    [["n1", "n2"], { state: "ambiguous", nodeId: null }],
  ] as const)("is not adopted from a stopped service: %j", async ([stopped, expected]) => {
    const { fixture, run, volume } = await createServices();
    const mode = { kind: "replicated", replicas: 0 } as const;
    for (const name of stopped)
      fixture.updateService(name, { ...fixture.service(name).spec, mode });
    await run(1_000);
    fixture.updateService("n1", spec([testVolumeMount("db", follow)], { name: "n1", mode }));
    await run(1_000);
    expect(volume("db")).toMatchObject(expected);
  });
});

test("a label stays until no service declares it", async () => {
  const { fixture, run, volume } = createCluster();
  const withBackup = { ...follow, "shoal.backup": "offsite" };
  const declare = (name: string, labels: Labels) => spec([testVolumeMount("db", labels)], { name });
  fixture.createService("db", declare("db", withBackup));
  await run(500);
  fixture.createService("tool", declare("tool", follow));
  await run(500);
  expect(volume("db").labels).toEqual(withBackup);
  for (const [name, labels, expected] of [
    ["db", follow, follow],
    ["db", {}, follow],
    ["tool", {}, {}],
  ] as const) {
    fixture.updateService(name, declare(name, labels));
    await run(500);
    expect(volume("db").labels).toEqual(expected);
  }
});

describe("recovery commands", () => {
  async function createVolume() {
    const cluster = createCluster();
    const labels = { ...follow, "shoal.volume.standby": "1h" };
    const base = spec([testVolumeMount("db", labels)]);
    cluster.fixture.createService("db", constrained(base, "node.id==n1"));
    await cluster.run(1_000);
    const now = cluster.fixture.clock.now();
    const standbyRuns = { runId: null, startedAt: now, error: null };
    cluster.setVolume("db", { standbyRuns, copies: [testCopy("standby", "n2", "standby", now)] });
    return { ...cluster, now };
  }

  test("are refused while a backup has stopped the tasks", async () => {
    const { fixture, setVolume, volume, random, now } = await createVolume();
    const job = {
      id: "j",
      kind: "backup",
      secretId: "s",
      copyId: volume("db").copyId,
      mode: "stop",
      isScheduled: true,
      phase: "stopped",
      phaseStartedAt: now,
      progress: null,
    } as const;
    setVolume("db", { backup: { ...withSchedule(undefined, "off", now), job } });
    const view = fixture.store.view();
    expect(() => promoteStandby(view, "db", random)).toThrow("is available on");
    expect(() => adoptVolume(view, "db", "n2", random)).toThrow("is available on");
    expect(() => forgetVolume(view, "db", random)).toThrow("declares it");
  });

  test("leave old copies in place until the new one is ready, and never delete them", async () => {
    const { fixture, setVolume, volume, random } = await createVolume();
    const actions = (nodeId: string) =>
      volumeAssignments(fixture.store.view(), nodeId).flatMap((job) =>
        job.role === "old" ? job.action : [],
      );
    setVolume("db", {
      state: "missing",
      copies: [...volume("db").copies, testCopy("moved", "n3", "moved")],
    });
    fixture.proposer.commit(adoptVolume(fixture.store.view(), "db", "n2", random).group);
    expect([...actions("n1"), ...actions("n3")]).toEqual(["seal", "seal"]);
    setVolume("db", { state: "ready" });
    expect([...actions("n1"), ...actions("n3")]).toEqual(["rename", "rename"]);
    expect(findSpareCopy(volume("db"))).toBeNull();
  });

  test("cannot promote the data that a restore has replaced", async () => {
    const { run, setVolume, volume } = await createVolume();
    const fields = { id: "t", kind: "restore", nodeId: "n1", copyId: "restored" } as const;
    setVolume("db", { transfer: newTransfer(fields, []) });
    await run(2_000);
    expect([volume("db").copyId, findSpareCopy(volume("db"))]).toEqual(["restored", null]);
  });
});
