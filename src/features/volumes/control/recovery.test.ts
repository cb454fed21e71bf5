import { describe, expect, test } from "vitest";
import { getText } from "../../../lib/advice.ts";
import { present } from "../../../lib/assert.ts";
import { after, type InstantMs } from "../../../lib/clock.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { removeNode } from "../../../manager/control/nodes.ts";
import { requireImageOwners } from "../../../manager/control/registry-logins.ts";
import type { ClusterFixture } from "../../../manager/testing/cluster-fixture.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { insertRow, removeRow } from "../../../store/actions.ts";
import type { VolumeProbe } from "../../../wire/volumes.ts";
import { isOwnVolumeName } from "../../access/control/names.ts";
import { findSpareCopy } from "../model/copies.ts";
import { currentOrder, lineageOf } from "../model/managed-volume.ts";
import { findOwnerConflict } from "../model/volume-owner.ts";
import { volumeAssignments } from "./assignments.ts";
import { fallbackRetentionMs } from "./fallback.ts";
import { doubtLocations, storeLocation } from "./locate.ts";
import { storeVolumeList } from "./node-lists.ts";
import { warnAboutNodeRemoval } from "./node-removal.ts";
import { planRemoval } from "./removal.ts";
import { storeReport } from "./reports.ts";
import { unavailableReason, volumeNoticeText } from "./status.ts";
import { constrained, createCluster, follow, nodeIds, spec } from "./testing/volume-cluster.ts";
import { testCopy, testVolumeMount } from "./testing/volume-fixture.ts";
import { forgetVolume, moveVolume, promoteStandby } from "./volumes.ts";

const db = spec([testVolumeMount("db", follow)]);
const otherCopyId = "c".repeat(25);

/** Starts the service on n1. */
async function start() {
  const cluster = createCluster();
  cluster.fixture.createService("db", constrained(db, "node.hostname==n1"));
  await cluster.run(1_000);
  cluster.fixture.updateService("db", db);
  return { ...cluster, view: () => cluster.fixture.store.view() };
}

function downgrade(fixture: ClusterFixture, nodeId: string): void {
  const { description } = fixture.node(nodeId);
  const featureLevel = featureLevels.delivery;
  fixture.setNode(nodeId, { description: description && { ...description, featureLevel } });
}

async function startAndMove() {
  const cluster = await start();
  const { fixture, view, random } = cluster;
  fixture.proposer.commit(moveVolume(view(), "db", "n2", fixture.clock.now(), random).group);
  await cluster.run(3_000);
  expect(cluster.volume("db")).toMatchObject({
    nodeId: "n2",
    copies: [{ role: "fallback", nodeId: "n1" }],
  });
  return cluster;
}

describe("the copy that a move leaves behind", () => {
  test("is removed after a day", async () => {
    const { fixture, view, run, volume } = await startAndMove();
    expect(volumeAssignments(view(), "n1")).toMatchObject([{ role: "keep" }]);
    await fixture.clock.advance(fallbackRetentionMs);
    expect(volumeAssignments(view(), "n1")).toMatchObject([{ role: "old", action: "remove" }]);
    await run(500);
    expect(volume("db")).toMatchObject({ copies: [] });
  });

  test("is kept for a day if the clock jumps forward", async () => {
    const { fixture, view, run } = await startAndMove();
    fixture.clock.jump(90 * fallbackRetentionMs);
    await fixture.clock.advance(fallbackRetentionMs / 2);
    await run(500);
    expect(volumeAssignments(view(), "n1")).toMatchObject([{ role: "keep" }]);
    await fixture.clock.advance(fallbackRetentionMs / 2);
    expect(volumeAssignments(view(), "n1")).not.toMatchObject([{ role: "keep" }]);
  });

  test("outlasts the loss of the target, and can be promoted", async () => {
    const { fixture, view, run, volume, random } = await startAndMove();
    const lineage = lineageOf(volume("db"));
    fixture.setNode("n2", { state: "down" });
    await fixture.clock.advance(2 * fallbackRetentionMs);
    expect(getText(unavailableReason(volume("db"), view()) ?? "")).toContain(
      '"shoal volume promote db"',
    );
    fixture.proposer.commit(promoteStandby(view(), "db", random).group);
    await run(10_000);
    expect(volume("db")).toMatchObject({ nodeId: "n1", state: "ready", lineage });
    expect(fixture.running("db").map(({ nodeId }) => nodeId)).toContain("n1");
  });

  test("becomes a kept copy when the lost volume is reset", async () => {
    const { fixture, view, volume, random } = await startAndMove();
    const lineage = lineageOf(volume("db"));
    fixture.setNode("n2", { state: "down" });
    fixture.proposer.commit(forgetVolume(view(), "db", random).group);
    expect(volumeAssignments(view(), "n1")).toMatchObject([{ role: "old", action: "rename" }]);
    expect(lineageOf(volume("db"))).not.toBe(lineage);
  });

  test("is not displaced by an older one whose node reports late", async () => {
    const { run, volume, setVolume } = await startAndMove();
    const { copies } = volume("db");
    setVolume("db", {
      copies: [...copies, testCopy("moved", "n3", otherCopyId, 1e15 as InstantMs)],
    });
    await run(500);
    expect(volume("db")).toMatchObject({ copies });
  });

  test("is displaced by that of the next move after the leader's clock was set back", async () => {
    const { fixture, view, run, volume, random } = await startAndMove();
    fixture.clock.jump(-300_000);
    fixture.proposer.commit(moveVolume(view(), "db", "n3", fixture.clock.now(), random).group);
    await run(3_000);
    expect(volume("db")).toMatchObject({
      nodeId: "n3",
      copies: [{ role: "fallback", nodeId: "n2" }],
    });
  });

  test("is not preferred to a later standby copy after the leader's clock was set back", async () => {
    const { fixture, view, volume, setVolume } = await startAndMove();
    const spare = { nodeId: "n3", copyId: otherCopyId };
    setVolume("db", {
      standbyRuns: { runId: "run", startedAt: null, error: null },
      copies: [
        ...volume("db").copies,
        { ...testCopy("next-standby", "n3", otherCopyId), order: currentOrder(volume("db")) },
      ],
    });
    const volumeId = volume("db").id;
    const report = { kind: "standby", volumeId, runId: "run", ageMs: 0, error: null } as const;
    const action = storeReport(report, "n3", view(), after(fixture.clock.now(), -300_000));
    fixture.proposer.commit([present(action, "the stored report")]);
    expect(findSpareCopy(volume("db"))).toMatchObject(spare);
  });

  test("is given up only by force", async () => {
    const { fixture, view, random } = await startAndMove();
    fixture.removeService("db");
    fixture.proposer.commit([removeRow("nodes", fixture.node("n2"))]);
    const remove = (isForced: boolean) =>
      planRemoval(view(), { name: "db", node: null, isForced }, () => true);
    const loss = /the copy on n1 from .* may be its only one/;
    expect(() => forgetVolume(view(), "db", random)).toThrow(loss);
    expect(() => remove(false)).toThrow(loss);
    expect(forgetVolume(view(), "db", random, true).group).toMatchObject([{ kind: "remove" }]);
    expect(remove(true).node).toBeUndefined();
  });
});

test("removing the standby label keeps the copy while the volume's node is down", async () => {
  const { fixture, run, volume, setVolume } = await start();
  const complete = testCopy("standby", "n2", otherCopyId);
  fixture.setNode("n1", { state: "down" });
  setVolume("db", { copies: [complete] });
  await run(1_000);
  expect(volume("db").copies).toEqual([complete]);
  fixture.setNode("n1", { state: "ready" });
  await run(1_000);
  expect(volume("db").copies).toEqual([]);
});

test.for([
  ["waits for a node that has listed the name", [{ name: "db", stack: "" }], false, null],
  ["waits for a node whose list is incomplete", [{ name: "x1", stack: "" }], true, null],
  ["does not wait for any other node", [{ name: "x1", stack: "" }], false, "unplaced"],
] as const)("a new volume %s and is down", async ([, volumes, isTruncated, state]) => {
  const { fixture, volume } = createCluster();
  const { store, proposer } = fixture;
  proposer.commit([storeVolumeList({ volumes, isTruncated }, "n3", store.view()) ?? []].flat());
  fixture.setNode("n3", { state: "down" });
  fixture.createService("db", db);
  await fixture.clock.advance(500);
  const probes = new Map(["n1", "n2"].map((id) => [id, { result: "none" } as const]));
  expect(storeLocation(volume("db"), probes, store.view())).toEqual(
    state && expect.objectContaining({ row: expect.objectContaining({ state }) }),
  );
});

describe("a recovered swarm", () => {
  type Copy =
    | "none"
    | "down"
    | "recorded"
    | "running"
    | "newer"
    | "older"
    | "foreign"
    | "spare"
    | "returned"
    | "released"
    | "unmarked"
    | "earlier-release"
    | "newer-running";
  const cases: readonly [string, readonly Copy[], object | null][] = [
    [
      "confirms the recorded copy",
      ["recorded", "none", "none"],
      { state: "adopting", nodeId: "n1", generation: 2 },
    ],
    [
      "follows a later move",
      ["spare", "newer", "none"],
      { state: "adopting", nodeId: "n2", copyId: otherCopyId, copies: [] },
    ],
    [
      "keeps the copy that a later promotion replaced",
      ["recorded", "newer", "none"],
      { nodeId: "n2", generation: 5, copies: [{ nodeId: "n1", role: "replaced" }] },
    ],
    ["waits for a node that is down", ["recorded", "down", "none"], null],
    [
      "does not wait if the copy is in use",
      ["running", "down", "none"],
      { state: "adopting", nodeId: "n1" },
    ],
    ["does not start on an older copy", ["none", "older", "none"], { state: "missing" }],
    [
      "offers a spare copy",
      ["none", "none", "spare"],
      { state: "missing", copies: [{ role: "fallback", nodeId: "n3" }] },
    ],
    [
      "follows a volume that was created again",
      ["none", "foreign", "none"],
      { state: "adopting", nodeId: "n2" },
    ],
    [
      "does not choose between unrelated copies",
      ["recorded", "foreign", "none"],
      { state: "ambiguous" },
    ],
    [
      "prefers the copy that a failed move went back to",
      ["returned", "newer", "none"],
      { nodeId: "n1", generation: 6, copies: [{ nodeId: "n2" }] },
    ],
    [
      "does not choose a copy that an operator has rejected",
      ["recorded", "released", "none"],
      { nodeId: "n1", state: "adopting" },
    ],
    [
      "takes the copy that its node released when it left",
      ["released", "none", "none"],
      { nodeId: "n1", state: "adopting" },
    ],
    [
      "does not replace a copy in use with an idle one",
      ["running", "newer", "none"],
      { state: "ambiguous" },
    ],
    ["does not take a new directory for the copy", ["unmarked", "down", "none"], null],
    [
      "does not ignore the data on a node of an earlier release",
      ["recorded", "earlier-release", "none"],
      { state: "ambiguous" },
    ],
    [
      "keeps the replaced copy on a node that is down",
      ["down", "newer-running", "none"],
      { nodeId: "n2", copies: [{ nodeId: "n1", role: "replaced" }] },
    ],
  ];
  test.for(cases)("%s", async ([, copies, expected]) => {
    const { fixture, view, volume, setVolume } = await start();
    setVolume("db", { generation: 2 });
    fixture.proposer.commit(doubtLocations(view()));
    const row = volume("db");
    const history = (generation: number, volumeId = row.id) => ({
      volumeId,
      generation,
      lineage: "l",
    });
    const probesByCopy: Record<Exclude<Copy, "down">, VolumeProbe> = {
      none: { result: "none" },
      returned: { result: "data", copyId: row.copyId, history: history(6) },
      released: { result: "data", history: history(5) },
      unmarked: { result: "in-use" },
      "earlier-release": { result: "in-use" },
      "newer-running": { result: "in-use", copyId: otherCopyId, history: history(5) },
      recorded: { result: "data", copyId: row.copyId, history: history(2) },
      running: { result: "in-use", copyId: row.copyId, history: history(2) },
      newer: { result: "data", copyId: otherCopyId, history: history(5) },
      older: { result: "data", copyId: otherCopyId, history: history(1) },
      foreign: { result: "data", copyId: otherCopyId, history: history(1, "another") },
      spare: { result: "none", spare: { copyId: otherCopyId, takenAt: 1 as InstantMs } },
    };
    const probes = new Map<string, VolumeProbe>();
    for (const [index, copy] of copies.entries()) {
      const nodeId = nodeIds[index] ?? "";
      if (copy === "earlier-release") downgrade(fixture, nodeId);
      if (copy === "down") fixture.setNode(nodeId, { state: "down" });
      else probes.set(nodeId, probesByCopy[copy]);
    }
    const action = storeLocation(row, probes, view());
    if (expected === null) expect(action).toBeNull();
    else expect(action).toMatchObject({ row: expected });
  });

  test("promotes the recorded copy, which a later move has set aside", async () => {
    const { fixture, view, volume, random } = await start();
    const { proposer, clock } = fixture;
    proposer.commit(doubtLocations(view()));
    const spare = { copyId: volume("db").copyId, takenAt: clock.now() };
    const probes = new Map(
      nodeIds.map((id): [string, VolumeProbe] => [
        id,
        { result: "none", ...(id === "n1" && { spare }) },
      ]),
    );
    proposer.commit([storeLocation(volume("db"), probes, view()) ?? []].flat());
    proposer.commit(promoteStandby(view(), "db", random).group);
    const { id: volumeId, transfer } = volume("db");
    const report = {
      kind: "target",
      volumeId,
      transferId: transfer?.id ?? "",
      isFinal: false,
      error: null,
    } as const;
    proposer.commit([storeReport(report, "n1", view(), clock.now()) ?? []].flat());
    await clock.advance(2_000);
    expect(volumeAssignments(view(), "n1")).toMatchObject([
      { role: "holder", state: "activating" },
    ]);
  });

  test("keeps a standby copy that a node of an earlier release cannot report", async () => {
    const { fixture, view, volume, setVolume } = await start();
    const complete = testCopy("standby", "n2", otherCopyId);
    downgrade(fixture, "n2");
    setVolume("db", { copies: [complete] });
    fixture.proposer.commit(doubtLocations(view()));
    const probes = new Map(nodeIds.map((id) => [id, { result: "none" } as const]));
    expect(storeLocation(volume("db"), probes, view())).toMatchObject({
      row: { state: "missing", copies: [{ copyId: complete.copyId }] },
    });
  });

  test.for([
    ["the later run, whatever the clocks say", [1, 2, 900], [1, 2, 800], 2],
    ["the later generation", [1, 3, 10], [1, 2, 800], 2],
    ["the one since the last restore, although its index is lower", [4, 2, 10], [3, 5, 800], 5],
  ] as const)("offers of two spare copies %s", async ([, newer, older, nextEpoch]) => {
    const { fixture, view, volume } = await start();
    fixture.proposer.commit(doubtLocations(view()));
    fixture.setNode("n1", { state: "down" });
    const toProbe = (
      letter: string,
      takenAt: number,
      [epoch, generation, index]: readonly [number, number, number],
    ): VolumeProbe => {
      const order = { volumeId: volume("db").id, epoch, generation, index };
      return {
        result: "none",
        spares: [{ copyId: letter.repeat(25), takenAt: takenAt as InstantMs, order }],
      };
    };
    const probes = new Map([
      ["n2", toProbe("a", 1_000, newer)],
      ["n3", toProbe("b", 9_000, older)],
    ]);
    fixture.proposer.commit([present(storeLocation(volume("db"), probes, view()), "a write")]);
    expect(volume("db")).toMatchObject({ state: "locating", epoch: nextEpoch });
    expect(findSpareCopy(volume("db"))).toMatchObject({ nodeId: "n2", takenAt: 1_000 });
    expect(storeLocation(volume("db"), probes, view())).toBeNull();
  });

  test("offers the standby copy that is complete now, although the row names the other", async () => {
    const { fixture, view, volume, setVolume } = await start();
    const copies = [
      testCopy("standby", "n2", "a".repeat(25)),
      testCopy("next-standby", "n2", otherCopyId),
    ];
    setVolume("db", { copies });
    fixture.proposer.commit(doubtLocations(view()));
    fixture.setNode("n1", { state: "down" });
    const spares = [{ copyId: otherCopyId, takenAt: 5 as InstantMs }];
    const probes = new Map<string, VolumeProbe>([
      ["n2", { result: "none", spares }],
      ["n3", { result: "none" }],
    ]);
    fixture.proposer.commit([present(storeLocation(volume("db"), probes, view()), "a write")]);
    expect(volume("db").copies).toMatchObject([
      { role: "standby", copyId: otherCopyId, takenAt: 5 },
    ]);
    expect(storeLocation(volume("db"), probes, view())).toBeNull();
  });

  test("stops no task, and ignores a report from before the recovery", async () => {
    const { fixture, view, volume } = await start();
    const running = fixture.running("db");
    fixture.proposer.commit(doubtLocations(view()));
    await fixture.clock.advance(5_000);
    expect(fixture.running("db")).toEqual(running);
    const { id: volumeId, copyId } = volume("db");
    const report = { kind: "holder", volumeId, copyId, problem: null, sizeBytes: 9 } as const;
    expect(storeReport(report, "n1", view(), fixture.clock.now())).toBeNull();
    expect(volumeAssignments(view(), "n1").map(({ role }) => role)).toEqual(["probe", "keep"]);
  });
});

test("a copy that is being activated survives the removal of other data, and needs force", async () => {
  const { fixture, view, volume, setVolume, random } = await start();
  fixture.removeService("db");
  setVolume("db", { state: "activating" });
  const { id: volumeId, copyId } = volume("db");
  expect(
    storeReport({ kind: "removed", volumeId, copyId }, "n1", view(), fixture.clock.now()),
  ).toBeNull();
  const request = { name: "db", node: null, isForced: false };
  expect(() => planRemoval(view(), request, () => true)).toThrow("is not in place yet");
  expect(() => forgetVolume(view(), "db", random)).toThrow("is not in place yet");
});

describe("a volume that is removed while a node that is down has an old copy", () => {
  async function startAndRemove() {
    const cluster = await start();
    const { fixture, view, volume, setVolume, run } = cluster;
    fixture.removeService("db");
    fixture.setNode("n2", { state: "down" });
    setVolume("db", { copies: [testCopy("replaced", "n2", otherCopyId)] });
    const before = volume("db");
    const report = (nodeId: string, kind: "removed" | "set-aside", copyId: string) => {
      const result = { kind, volumeId: before.id, copyId };
      const action = storeReport(result, nodeId, view(), fixture.clock.now());
      fixture.proposer.commit(action === null ? [] : [action]);
    };
    report("n1", "removed", before.copyId);
    await run(1_000);
    return { ...cluster, before, report };
  }

  test("is listed until the node has renamed that copy", async () => {
    const { view, volume, run, report } = await startAndRemove();
    expect(volumeAssignments(view(), "n2")).toMatchObject([{ role: "old", action: "rename" }]);
    expect(volumeNoticeText(volume("db"), view())).toContain("is listed until n2 has set");
    report("n2", "set-aside", otherCopyId);
    await run(1_000);
    expect(view().table("volumes").size).toBe(0);
  });

  test("goes after the advised removal of the node", async () => {
    const { fixture, view, volume, run } = await startAndRemove();
    expect(volumeNoticeText(volume("db"), view())).toContain('run "shoal node rm n2"');
    fixture.proposer.commit([removeRow("nodes", fixture.node("n2"))]);
    await run(1_000);
    expect(view().table("volumes").size).toBe(0);
  });

  test("gives the next service new data", async () => {
    const { fixture, volume, run, before } = await startAndRemove();
    fixture.createService("next", { ...db, name: "next" });
    await run(2_000);
    expect(fixture.running("next")).toHaveLength(1);
    expect(lineageOf(volume("db"))).not.toBe(lineageOf(before));
    expect(volume("db").copies).toMatchObject([{ nodeId: "n2" }]);
  });
});

test("an ordinary volume is not removed from the node on which a service uses it", async () => {
  const { fixture, run } = createCluster();
  fixture.createService("db", constrained(spec([testVolumeMount("db", {})]), "node.hostname==n1"));
  await run(1_000);
  const remove = (node: string) =>
    planRemoval(fixture.store.view(), { name: "db", node, isForced: true }, () => true);
  expect(() => remove("n1")).toThrow("in use by service db");
  expect(remove("n2").node?.id).toBe("n2");
});

test.for([
  ["the admins", {}, ""],
  ["the stack that also mounts it", { "com.docker.stack.namespace": "shop" }, "shop"],
] as const)(
  "a volume that a service outside all stacks declares belongs to %s",
  async ([, labels, stack]) => {
    const { fixture, run, volume } = createCluster();
    fixture.createService("app", spec([testVolumeMount("shop_db", {})], { name: "app", labels }));
    fixture.createService("db", spec([testVolumeMount("shop_db", follow)]));
    await run(1_000);
    const user = {
      name: "ana",
      role: "deployer",
      stacks: ["shop"],
      shares: [],
      grants: [],
      ports: [],
    } as const;
    const context = { user, view: fixture.store.view(), name: "shop_x", stack: "shop" };
    const conflict = findOwnerConflict({ "shoal.volume.stacks": "shop" }, volume("shop_db"));
    expect([
      volume("shop_db").stack,
      isOwnVolumeName("shop_db", context),
      conflict === null,
    ]).toEqual([stack, stack !== "", stack !== ""]);
  },
);

test("the removal of a node names the volumes whose valid copy it has", async () => {
  const { view } = await startAndMove();
  expect(() => removeNode(view(), "n2", false, 0 as InstantMs)).toThrow(
    /can't be removed\. .*these volumes: db\./,
  );
  expect(warnAboutNodeRemoval(lookUp(view(), "nodes", "n1"), view())).toEqual([]);
});

test("a standby node is sent the images of the volume's services, may pull them, and reports a failure", async () => {
  const { fixture, view, volume, setVolume } = await start();
  setVolume("db", { copies: [testCopy("next-standby", "n2", otherCopyId)] });
  const { id } = volume("db");
  const { image } = db.task.container;
  expect(volumeAssignments(view(), "n2")).toMatchObject([{ images: { pulls: [{ image }] } }]);
  const request = { kind: "volume", id, image } as const;
  expect(requireImageOwners(view(), "n2", request)).toHaveLength(1);
  expect(() => requireImageOwners(view(), "n3", request)).toThrow("has no volume");
  const report = (nodeId: string, error: string | null) =>
    storeReport({ kind: "images", volumeId: id, error }, nodeId, view(), fixture.clock.now());
  expect([report("n3", "no"), report("n2", null)]).toEqual([null, null]);
  fixture.proposer.commit([present(report("n2", "No such image"), "a write")]);
  expect(volumeNoticeText(volume("db"), view())).toContain("n2 lacks an image: No such image");
  fixture.proposer.commit([present(report("n2", null), "a write")]);
  expect(volumeNoticeText(volume("db"), view())).toBeNull();
});

test("a standby node fetches an image again as soon as a manager has got it from a worker", async () => {
  const { fixture, view, setVolume } = await start();
  setVolume("db", { copies: [testCopy("next-standby", "n2", otherCopyId)] });
  const record = { id: db.task.container.image, imageId: "sha256:1", nodeIds: ["n3"] };
  const before = volumeAssignments(view(), "n2");
  fixture.setNode("n3", { manager: null });
  const fields = { isCurrent: true, isReleased: false, keys: [], isNamed: false, problem: null };
  fixture.proposer.commit([insertRow("imageCopies", { ...record, ...fields })]);
  expect(volumeAssignments(view(), "n2")).toEqual(before);
  fixture.setNode("n3", { manager: { raftId: "3", address: "192.0.2.3:2377" } });
  expect(volumeAssignments(view(), "n2")).not.toEqual(before);
});
