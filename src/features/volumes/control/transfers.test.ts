import { describe, expect, test } from "vitest";
import { after } from "../../../lib/clock.ts";
import { nextRelease } from "../../../manager/control/next-release.ts";
import { listOneOffTasks } from "../../../manager/one-off/one-off-task.ts";
import { healthyPlan } from "../../../manager/testing/cluster-fixture.ts";
import { testServiceSpec, testTaskSpec } from "../../../manager/testing/rows.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Labels } from "../../../model/stored.ts";
import type { TaskSpec } from "../../../model/task.ts";
import { updateRow } from "../../../store/actions.ts";
import { countPendingFailures, type Transfer } from "../model/managed-volume.ts";
import { volumeAssignments } from "./assignments.ts";
import { siblingStartMsMax, stalledMsMax, turnMsMax } from "./limits.ts";
import { displayState, volumeNoticeText } from "./status.ts";
import { TransferCluster } from "./testing/transfer-cluster.ts";
import { testVolumeMount } from "./testing/volume-fixture.ts";
import { newTransfer } from "./transfers.ts";

const limitMs = 120_000;
const graceMs = 10_000;
const closedSteps = ["stopping", "last-pass", "activating"] as const;

async function createDatabase(labels: Labels = {}): Promise<TransferCluster> {
  const cluster = new TransferCluster();
  cluster.addVolumes(["db"], labels);
  await cluster.addService("db", ["db"]);
  return cluster;
}

/** Starts a move of the volume "db" to n2 that hangs in a step. */
async function hangIn(step: string, cluster: TransferCluster): Promise<void> {
  cluster.hangs = (current) => current === step;
  if (step === "stopping") cluster.fixture.plan = { ...healthyPlan, stopMs: () => 200_000 };
  cluster.move("db", "n2");
  await cluster.run(3_000);
  cluster.fixture.plan = healthyPlan;
  expect(displayState(cluster.volume("db"), cluster.view)).toBe(step);
}

const lastFailure = (cluster: TransferCluster, name = "db") =>
  cluster.volume(name).failures.at(-1)?.reason;

test("a volume follows the release step of a service that has no other task", async () => {
  const cluster = new TransferCluster();
  cluster.addVolumes(["db"]);
  const placement = {
    constraints: ["node.id==n3"],
    spreadOver: [],
    platforms: [],
    maxReplicas: 0,
  };
  const base = testTaskSpec({ placement });
  const task = { ...base, container: { ...base.container, mounts: [testVolumeMount("db", {})] } };
  const spec = testServiceSpec({
    name: "db",
    labels: { "shoal.pre_start": '[{"command":["migrate"]}]' },
    task,
  });
  const { fixture } = cluster;
  fixture.createService("db", spec);
  const release = nextRelease(cluster.view, null, spec, fixture.clock.now());
  fixture.proposer.commit([updateRow("services", fixture.service("db"), release)]);
  await cluster.run(20_000);
  const steps = listOneOffTasks(cluster.view, "db", "step");
  expect(steps).toMatchObject([{ nodeId: "n3", status: { state: "running" } }]);
  expect(cluster.runsOn("db")).toEqual([]);
});

describe("a volume that a user removes on its node during a transfer", () => {
  function remove(cluster: TransferCluster): void {
    const { id: volumeId, copyId } = cluster.volume("db");
    cluster.report("n1", { kind: "removed", volumeId, copyId });
  }

  test.for(["copying", "last-pass"])("is forgotten with its move in %s", async (step) => {
    const cluster = await createDatabase();
    await hangIn(step, cluster);
    cluster.fixture.removeService("db");
    remove(cluster);
    expect(cluster.view.table("volumes").size).toBe(0);
  });

  test("is missing if a service mounts it", async () => {
    const cluster = await createDatabase();
    await hangIn("copying", cluster);
    remove(cluster);
    expect(cluster.volume("db").state).toBe("missing");
  });

  test.for(["restore", "promote"] as const)("still gets the data of a %s", (kind) => {
    const cluster = new TransferCluster();
    cluster.addVolumes(["db"]);
    const transfer = newTransfer({ id: "t", kind, nodeId: "n2", copyId: "c" }, []);
    cluster.setVolume("db", { transfer });
    remove(cluster);
    expect(cluster.volume("db").transfer).toMatchObject({ kind });
  });
});

describe.for(closedSteps)("a move that hangs in %s", (step) => {
  test("ends at the downtime limit, also under a new leader", async () => {
    const cluster = await createDatabase();
    const { copyId } = cluster.volume("db");
    await hangIn(step, cluster);
    await cluster.run(limitMs + (step === "stopping" ? graceMs : 0) - 5_000);
    expect(lastFailure(cluster)).toBeUndefined();
    cluster.fixture.loop.stop();
    cluster.fixture.loop.start();
    await cluster.run(5_000);
    expect(lastFailure(cluster)).toContain("downtime limit of 2m0s");
    expect(cluster.volume("db")).toMatchObject({ state: "ready", nodeId: "n1", copyId });
    expect(cluster.runsOn("db")).toEqual(["n1"]);
  });

  test("names the limit and the command that ends it", async () => {
    const cluster = await createDatabase();
    await hangIn(step, cluster);
    const waiting = cluster.fixture.tasks("db").find(({ status }) => status.state === "pending");
    expect(waiting?.status.error).toContain('more than 2m0s, or with "shoal volume abort db"');
    cluster.cancel("db");
    await cluster.run(step === "stopping" ? 200_000 : 1_000);
    expect(lastFailure(cluster)).toBe("it was canceled");
    expect(cluster.fixture.running("db").map(({ id, nodeId }) => [id, nodeId])).toEqual([
      [waiting?.id, "n1"],
    ]);
  });

  test("ends when the target goes down", async () => {
    const cluster = await createDatabase();
    await hangIn(step, cluster);
    cluster.fixture.setNode("n2", { state: "down" });
    await cluster.run(1_000);
    expect(lastFailure(cluster)).toBe("node n2 is down");
    if (step === "stopping") await cluster.run(200_000);
    expect(cluster.runsOn("db")).toEqual(["n1"]);
  });
});

test.for(["raising the label", "scaling to 0"])("a slow move succeeds after %s", async (advice) => {
  const isRaised = advice === "raising the label";
  const cluster = await createDatabase(isRaised ? { "shoal.volume.max-downtime": "10m" } : {});
  if (!isRaised) cluster.scale("db", 0);
  await hangIn("last-pass", cluster);
  await cluster.run(4 * limitMs);
  cluster.hangs = () => false;
  await cluster.run(2_000);
  cluster.scale("db", 1);
  await cluster.run(1_000);
  expect(cluster.runsOn("db")).toEqual(["n2"]);
});

test("the downtime limit does not include the stop grace period", async () => {
  const cluster = await createDatabase({ "shoal.volume.max-downtime": "5s" });
  cluster.fixture.plan = { ...healthyPlan, stopMs: () => graceMs - 1_000 };
  cluster.move("db", "n2");
  await cluster.run(graceMs + 4_000);
  expect(cluster.runsOn("db")).toEqual(["n2"]);
  expect(cluster.volume("db").pauses).toMatchObject([{ cause: "move" }]);
  expect(cluster.volume("db").pauses?.[0]?.durationMs).toBeGreaterThanOrEqual(graceMs - 1_000);
});

test("a clock that is set back does not extend the downtime", async () => {
  const cluster = await createDatabase();
  await hangIn("last-pass", cluster);
  const transfer = cluster.volume("db").transfer as Transfer;
  const startedAt = after(cluster.fixture.clock.now(), 86_400_000);
  const downtime = { startedAt, limitStartsAt: startedAt, hasStoppedTasks: true };
  cluster.setVolume("db", { transfer: { ...transfer, downtime } });
  await cluster.run(1_000);
  expect(cluster.runsOn("db")).toEqual(["n1"]);
});

test("a last pass that an earlier release began gets a deadline", async () => {
  const cluster = await createDatabase();
  cluster.hangs = (step) => step === "last-pass";
  const fields = { id: "t", kind: "move", nodeId: "n2", copyId: "c", phase: "last-pass" } as const;
  cluster.setVolume("db", { transfer: newTransfer(fields, []) });
  await cluster.run(limitMs + graceMs + 2_000);
  expect(lastFailure(cluster)).toContain("downtime limit");
});

test("an automatic move waits after it has stopped the tasks in vain", async () => {
  const cluster = await createDatabase({ "shoal.volume.max-downtime": "10s" });
  cluster.hangs = (step) => step === "last-pass";
  cluster.drain("n1");
  await cluster.run(15_000);
  await cluster.run(90_000, () => expect(cluster.runsOn("db")).toEqual(["n1"]));
  cluster.hangs = () => false;
  await cluster.run(30_000);
  expect(cluster.volume("db").generation).toBe(2);
});

describe("a target without progress", () => {
  test.for(["move", "promote", "restore"] as const)("fails a %s", async (kind) => {
    const cluster = await createDatabase();
    cluster.hangs = (step) => step === "copying";
    cluster.setVolume("db", {
      transfer: newTransfer({ id: "t", kind, nodeId: "n2", copyId: "c" }, []),
    });
    await cluster.run(stalledMsMax - 1_000);
    const { id: volumeId } = cluster.volume("db");
    const progress = { pass: 1, bytes: 1 };
    cluster.report("n2", { kind: "progress", volumeId, transferId: "t", progress });
    await cluster.run(stalledMsMax - 1_000);
    expect(lastFailure(cluster)).toBeUndefined();
    await cluster.run(2_000);
    expect(lastFailure(cluster)).toBe("node n2 has made no progress for 15m0s");
  });

  test("has more time if it runs an earlier release", async () => {
    const cluster = await createDatabase();
    cluster.setLevel("n2", featureLevels.delivery);
    await hangIn("copying", cluster);
    await cluster.fixture.clock.advance(2 * stalledMsMax);
    expect(lastFailure(cluster)).toBeUndefined();
    await cluster.fixture.clock.advance(6 * 3_600_000);
    expect(lastFailure(cluster)).toContain("no progress for 6h");
  });

  test("fails a last pass for which no task waits", async () => {
    const cluster = await createDatabase();
    cluster.scale("db", 0);
    await hangIn("last-pass", cluster);
    await cluster.run(stalledMsMax);
    expect(lastFailure(cluster)).toContain("no progress");
  });
});

describe("an activation", () => {
  test("that goes back keeps the target's copy, and unseals the source's", async () => {
    const cluster = await createDatabase();
    await hangIn("activating", cluster);
    const { copyId } = cluster.volume("db");
    cluster.cancel("db");
    expect(volumeAssignments(cluster.view, "n2")).toMatchObject([{ copyId, action: "rename" }]);
    expect(volumeAssignments(cluster.view, "n1")).toMatchObject([
      { role: "holder", isSealed: false },
    ]);
  });

  test("takes back all volumes of a task, if one of them is not activated", async () => {
    const cluster = new TransferCluster();
    cluster.addVolumes(["a", "b"]);
    await cluster.addService("db", ["a", "b"]);
    cluster.hangs = (step, name) => step === "activating" && name === "b";
    cluster.move("a", "n2");
    await cluster.run(limitMs + 5_000);
    expect([cluster.volume("a").nodeId, cluster.volume("b").nodeId]).toEqual(["n1", "n1"]);
    expect(cluster.runsOn("db")).toEqual(["n1"]);
  });

  test("does not go back to a node that is down", async () => {
    const cluster = await createDatabase();
    await hangIn("activating", cluster);
    cluster.fixture.setNode("n1", { state: "down" });
    await cluster.run(2 * limitMs);
    expect(volumeNoticeText(cluster.volume("db"), cluster.view)).toBe(
      "volume db is being activated on n2",
    );
    expect(() => cluster.cancel("db")).toThrow("its previous copy is not available");
    cluster.hangs = () => false;
    await cluster.run(2_000);
    expect(cluster.runsOn("db")).toEqual(["n2"]);
  });

  test.for([
    ["n2", "n1"],
    ["n1", null],
  ] as const)("of a restore on %s goes back to %s", async ([nodeId, previous]) => {
    const cluster = await createDatabase();
    const { copyId, lineage } = cluster.volume("db");
    cluster.hangs = (step) => step === "activating";
    const snapshot = {
      id: "s",
      time: cluster.fixture.clock.now(),
      sizeBytes: 1,
      mode: "pause",
    } as const;
    const restore = { secretId: "secret", snapshot, lineage: "other" };
    const fields = { id: "t", kind: "restore", nodeId, copyId: "restored", restore } as const;
    cluster.setVolume("db", { transfer: newTransfer(fields, []) });
    await cluster.run(2 * limitMs);
    expect(cluster.volume("db")).toMatchObject(
      previous === null
        ? { state: "activating", copyId: "restored" }
        : { state: "ready", copyId, lineage },
    );
  });

  test("that an earlier release has finished never goes back", async () => {
    const cluster = await createDatabase();
    await hangIn("activating", cluster);
    cluster.setVolume("db", { state: "ready" });
    cluster.fixture.setNode("n2", { state: "down" });
    await cluster.run(2 * limitMs);
    expect(cluster.volume("db").nodeId).toBe("n2");
  });
});

test("only a move back to the previous node updates the copy there", async () => {
  const cluster = await createDatabase();
  const { copyId } = cluster.volume("db");
  cluster.move("db", "n2");
  await cluster.run(5_000);
  for (const [nodeId, baseCopyId] of [
    ["n3", undefined],
    ["n1", copyId],
  ] as const) {
    cluster.move("db", nodeId);
    expect(volumeAssignments(cluster.view, nodeId)).toMatchObject([{ role: "target", baseCopyId }]);
    cluster.cancel("db");
  }
});

describe("a sibling", () => {
  async function createReplicas(): Promise<TransferCluster> {
    const cluster = new TransferCluster();
    cluster.addVolumes(["db-1", "db-2"], { "shoal.volume.max-downtime": "1h" });
    await cluster.addService("db", ["db-{{.Task.Slot}}"], 2);
    return cluster;
  }

  test("in a crash loop delays a move for a limited time, after which the changes are copied again", async () => {
    const cluster = await createReplicas();
    const end = ({ slot }: { slot: number }) =>
      slot === 2 ? ({ afterMs: 0, state: "failed" } as const) : null;
    cluster.fixture.plan = { ...healthyPlan, end };
    const { spec } = cluster.fixture.service("db");
    const update = {
      parallelism: 0,
      delayNs: 0,
      failureAction: "continue",
      monitorNs: 0,
      maxFailureRatio: 1,
      order: "stop-first",
    } as const;
    cluster.fixture.updateService("db", {
      ...spec,
      update,
      task: { ...spec.task, forceUpdate: 1 },
    });
    await cluster.run(10_000);
    let copyCount = 0;
    cluster.hangs = (step) => {
      copyCount += Number(step === "copying");
      return false;
    };
    cluster.move("db-1", "n2");
    await cluster.run(siblingStartMsMax - 5_000);
    expect(volumeNoticeText(cluster.volume("db-1"), cluster.view)).toContain(
      "waiting for other tasks",
    );
    await cluster.run(10_000);
    expect([cluster.runsOn("db"), copyCount]).toEqual([["n2"], 2]);
  });

  test("that stays stopped for its own move fails a waiting move", async () => {
    const cluster = await createReplicas();
    const { spec } = cluster.fixture.service("db");
    const container = { ...spec.task.container, stopGraceNs: 3_600e9 };
    cluster.fixture.updateService("db", { ...spec, task: { ...spec.task, container } });
    await cluster.run(30_000);
    cluster.fixture.plan = { ...healthyPlan, stopMs: () => 3_000_000 };
    for (const name of ["db-1", "db-2"]) {
      cluster.move(name, "n2");
      await cluster.run(2_000);
    }
    await cluster.run(turnMsMax);
    expect(lastFailure(cluster, "db-2")).toContain("did not settle within 30m0s");
  });
});

describe("the target", () => {
  /** Returns a spec of which a node has room for only one task. */
  function large(cluster: TransferCluster): Partial<TaskSpec> {
    const nanoCpus = (cluster.fixture.node("n2").description?.resources.nanoCpus ?? 0) * 0.6;
    return { reservations: { nanoCpus, memoryBytes: 0 } };
  }

  async function createLargeServices(): Promise<TransferCluster> {
    const cluster = new TransferCluster();
    cluster.addVolumes(["a", "b"]);
    cluster.setVolume("b", { nodeId: "n3", nodeName: "n3" });
    for (const name of ["a", "b"]) await cluster.addService(name, [name], 1, large(cluster));
    return cluster;
  }

  test("does not promise the same room to two moves", async () => {
    const cluster = await createLargeServices();
    cluster.move("a", "n2");
    expect(() => cluster.move("b", "n2")).toThrow(
      "does not fit there beside the tasks of other moves",
    );
  });

  test("of two drains receives only the task that fits, and the other keeps running", async () => {
    const cluster = await createLargeServices();
    const before = ["a", "b"].map((name) => cluster.fixture.running(name)[0]?.id);
    for (const nodeId of ["n1", "n3"]) cluster.drain(nodeId);
    await cluster.run(30_000);
    const tasks = ["a", "b"].flatMap((name) => cluster.fixture.running(name));
    expect(tasks.map(({ id, nodeId }) => (before.includes(id) ? "kept" : nodeId)).sort()).toEqual([
      "kept",
      "n2",
    ]);
    expect([lastFailure(cluster, "a"), lastFailure(cluster, "b")]).toEqual([undefined, undefined]);
  });

  test("is given up if another task takes its room during the last pass", async () => {
    const cluster = await createLargeServices();
    cluster.hangs = (step) => step === "last-pass";
    cluster.move("a", "n2");
    await cluster.run(2_000);
    const placement = {
      constraints: ["node.id==n2"],
      spreadOver: [],
      maxReplicas: 0,
      platforms: [],
    };
    await cluster.addService("other", [], 1, { ...large(cluster), placement });
    cluster.hangs = () => false;
    await cluster.run(2_000);
    expect(lastFailure(cluster, "a")).toContain("does not fit there");
    expect(cluster.runsOn("a")).toEqual(["n1"]);
  });

  test.each([
    ["shoal.userns", "on"],
    ["shoal.runtime", "crun"],
  ])("supports the label %s of a service without replicas", async (key, value) => {
    const cluster = new TransferCluster();
    cluster.addVolumes(["db"]);
    await cluster.addService("db", ["db"], 0);
    cluster.fixture.updateService("db", {
      ...cluster.fixture.service("db").spec,
      labels: { [key]: value },
    });
    expect(() => cluster.move("db", "n2")).toThrow("cannot run the tasks of service db");
  });

  test("meets the constraints of a service without replicas", async () => {
    const cluster = new TransferCluster();
    cluster.addVolumes(["db"]);
    const placement = {
      constraints: ["node.id!=n2"],
      spreadOver: [],
      maxReplicas: 0,
      platforms: [],
    };
    await cluster.addService("db", ["db"], 0, { placement });
    expect(() => cluster.move("db", "n2")).toThrow("does not meet the constraints of service db");
    cluster.drain("n1");
    await cluster.run(5_000);
    expect(cluster.volume("db").nodeId).toBe("n3");
  });
});

test.for([
  [{ totalBytes: 900 * 1024 ** 2 }, "840 MiB of about 900 MiB"],
  [{ totalBytes: 800 * 1024 ** 2 }, "840 MiB"],
  [{}, "840 MiB"],
] as const)("the progress with %j reads %s", async ([total, expected]) => {
  const cluster = await createDatabase();
  await hangIn("copying", cluster);
  const { id: volumeId, transfer } = cluster.volume("db");
  const progress = { pass: 1, bytes: 840 * 1024 ** 2, ...total };
  cluster.report("n2", { kind: "progress", volumeId, transferId: transfer?.id ?? "", progress });
  expect(volumeNoticeText(cluster.volume("db"), cluster.view)).toBe(
    `volume db is moving to n2: copying, pass 1, ${expected}`,
  );
});

describe("a standby run", () => {
  const labels = { "shoal.volume.standby": "10s" };

  test("without progress fails", async () => {
    const cluster = await createDatabase(labels);
    cluster.hangs = (step) => step === "standby";
    await cluster.run(stalledMsMax);
    const { id: volumeId, standbyRuns: standby, copies } = cluster.volume("db");
    const report = { kind: "progress", volumeId, progress: { pass: 1, bytes: 1 } } as const;
    cluster.report(copies[0]?.nodeId ?? "", { ...report, transferId: standby.runId ?? "" });
    await cluster.run(stalledMsMax - 1_000);
    expect(cluster.volume("db").standbyRuns.error).toBeNull();
    await cluster.run(2_000);
    expect(cluster.volume("db").standbyRuns.error).toContain("no progress for 15m0s");
  });

  test("waits twice as long after each failure, until one succeeds", async () => {
    const cluster = await createDatabase(labels);
    const starts: number[] = [];
    cluster.hangs = (step) => step === "standby" && starts.length < 4;
    const fail = () => {
      const { id: volumeId, standbyRuns: standby, copies } = cluster.volume("db");
      if (standby.startedAt != null && !starts.includes(standby.startedAt))
        starts.push(standby.startedAt);
      if (standby.runId == null) return;
      const report = { kind: "standby", volumeId, ageMs: 0, error: "failed" } as const;
      cluster.report(copies[0]?.nodeId ?? "", { ...report, runId: standby.runId });
    };
    await cluster.run(10_000);
    await cluster.run(165_000, fail);
    const gaps = starts
      .slice(1)
      .map((at, index) => Math.floor((at - (starts[index] ?? 0)) / 10_000));
    expect(gaps).toEqual([1, 2, 4, 8, 1]);
  });

  test("records the pauses that the volume's node reports, without displacing a move's", async () => {
    const cluster = await createDatabase(labels);
    const move = {
      cause: "move",
      jobId: "t",
      endedAt: cluster.fixture.clock.now(),
      durationMs: 9,
    } as const;
    cluster.setVolume("db", { pauses: [move] });
    await cluster.run(100_000);
    expect(cluster.volume("db").pauses?.map(({ durationMs }) => durationMs)).toEqual([
      9, 250, 250, 250, 250, 250,
    ]);
  });
});

describe("failed moves", () => {
  function fail(cluster: TransferCluster): void {
    const { id: volumeId, transfer } = cluster.volume("db");
    if (transfer === null) return;
    const report = { kind: "target", volumeId, transferId: transfer.id, isFinal: false } as const;
    cluster.report(transfer.nodeId, { ...report, error: "check its disk" });
  }
  const observe = (cluster: TransferCluster) => [
    countPendingFailures(cluster.volume("db"), cluster.fixture.clock.now()),
    volumeNoticeText(cluster.volume("db"), cluster.view),
  ];

  test("are history once the drain has ended", async () => {
    const cluster = await createDatabase();
    const { spec } = cluster.fixture.node("n1");
    cluster.hangs = () => true;
    cluster.drain("n1");
    await cluster.run(5_000, () => fail(cluster));
    expect(observe(cluster)).toEqual([2, expect.stringContaining("check its disk")]);
    cluster.fixture.setNode("n1", { spec });
    await cluster.run(1_000);
    expect([...observe(cluster), cluster.volume("db").failures.length]).toEqual([0, null, 2]);
  });

  test("of a user are shown for ten minutes, and a cancellation is none", async () => {
    const cluster = await createDatabase();
    await hangIn("copying", cluster);
    cluster.cancel("db");
    expect(observe(cluster)).toEqual([0, null]);
    cluster.move("db", "n2");
    await cluster.run(1_000, () => fail(cluster));
    expect(observe(cluster)).toEqual([0, expect.stringContaining("check its disk")]);
    await cluster.fixture.clock.advance(10 * 60_000);
    expect(observe(cluster)).toEqual([0, null]);
  });
});
