import { expect, test } from "vitest";
import { after, type InstantMs } from "../../../../lib/clock.ts";
import { lookUp } from "../../../../manager/common/lookup.ts";
import { checkServiceLabels } from "../../../../manager/control/service-labels.ts";
import { createTestClock } from "../../../../manager/testing/clock.ts";
import { createTestProposer } from "../../../../manager/testing/proposer.ts";
import { createTestRandom } from "../../../../manager/testing/random.ts";
import { testCluster, testDescription, testNode } from "../../../../manager/testing/rows.ts";
import { backupFamilies } from "../../../../metrics/backups.ts";
import { featureLevels } from "../../../../model/feature-level.ts";
import { aMount, aServiceSpec } from "../../../../model/testing/rows.ts";
import { insertRow, removeRow, updateRow } from "../../../../store/actions.ts";
import { createStore } from "../../../../store/store.ts";
import type { ActionGroup } from "../../../../store/types.ts";
import type { BackupOutcome } from "../../../../wire/backups.ts";
import { controlFeatures } from "../../../control-features.ts";
import type { StackRevision } from "../../../stacks/model/revision.ts";
import { type ManagedVolume, newManagedVolume } from "../../model/managed-volume.ts";
import { requireVolume } from "../lookup.ts";
import { volumeNoticeText } from "../status.ts";
import { cancelTransfer } from "../volumes.ts";
import { backupController } from "./controller.ts";
import { assignBackup, storeBackupReport } from "./jobs.ts";
import { requestBackup, requestVerification, startRestore } from "./requests.ts";

const minuteMs = 60_000;
const dayMs = 24 * 60 * minuteMs;

/** Creates volumes on node n1 that are backed up every day at 02:30. The time is midnight. */
function setUp(...names: string[]) {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  const random = createTestRandom(1);
  let now = Date.parse("2027-01-01T00:00Z") as InstantMs;
  const description = testDescription({ featureLevel: featureLevels.dataSafety });
  const data = btoa("RESTIC_REPOSITORY=/srv/backups\nRESTIC_PASSWORD=x");
  const labels = { "shoal.backup": "offsite" };
  const location = { state: "ready", nodeId: "n1", nodeName: "n1" } as const;
  const advance = (ms: number) => {
    now = after(now, ms);
    const decide = () => backupController.reconcile("backups", store.view(), now, random).groups;
    for (let groups = decide(); groups.length > 0; groups = decide()) {
      for (const group of groups) proposer.commit(group);
    }
  };
  const commit = (group: ActionGroup) => {
    if (group.length > 0) proposer.commit(group);
    advance(0);
  };
  commit([
    insertRow("clusters", testCluster()),
    insertRow("nodes", testNode("n1", { description })),
    insertRow("nodes", testNode("n2", { description })),
    insertRow("secrets", {
      id: "s1",
      spec: { name: "offsite", labels: {}, data, templating: null },
    }),
    ...names.map((name) =>
      insertRow("volumes", newManagedVolume({ id: name, name, labels, copyId: name, ...location })),
    ),
  ]);
  const volume = (name: string) => requireVolume(store.view(), name);
  const job = (name: string) => assignBackup(volume(name), store.view());
  const aSnapshot = () => ({ id: "a".repeat(64), time: now, sizeBytes: 1, mode: "pause" });
  const report = (name: string, result: BackupOutcome | null, nodeId = "n1") => {
    const progress = { bytesDone: 0, bytesTotal: 0 };
    const state = { jobId: job(name)?.id ?? "", phase: "running", progress, result } as const;
    const action = storeBackupReport(volume(name), { kind: "backup", ...state }, nodeId, now);
    commit(action === null ? [] : [action]);
  };
  return {
    advance,
    job,
    notice: (name: string) => volumeNoticeText(volume(name), store.view()),
    request: (name: string) => commit(requestBackup(store.view(), name, now, random).group),
    cancel: (name: string) => commit(cancelTransfer(store.view(), name, now).group),
    isOverdue: () => backupFamilies(store.view(), now)[1]?.samples[0]?.value === 1,
    isCheckFailed: () => backupFamilies(store.view(), now)[3]?.samples[0]?.value === 1,
    finish: (name: string, error: string | null = null, nodeId = "n1") =>
      report(name, { error, snapshot: aSnapshot(), warning: null }, nodeId),
    warn: (name: string, warning: string) => report(name, { error: null, snapshot: null, warning }),
    /** Returns the age that the row states for a snapshot of this age. */
    finishWithAge(name: string, ageMs: number) {
      const snapshot = { ...aSnapshot(), time: after(now, -ageMs) };
      report(name, { error: null, snapshot, warning: null });
      return now - (volume(name).backup?.last?.snapshot.time ?? 0);
    },
    reportAlive: (name: string) => report(name, null),
    verify: (name: string) =>
      commit(requestVerification(store.view(), name, aSnapshot(), now, random).group),
    restore(name: string) {
      const source = { secretId: "s1", snapshot: aSnapshot() };
      const target = { name, nodeId: "n1", stack: undefined };
      commit(startRestore(store.view(), target, source, now, random).group);
    },
    change: (name: string, changes: Partial<ManagedVolume>) =>
      commit([updateRow("volumes", volume(name), changes)]),
    replaceSecret(name: string) {
      const old = lookUp(store.view(), "secrets", "s1");
      commit([removeRow("secrets", old)]);
      commit([insertRow("secrets", { id: "s2", spec: { ...old.spec, name } })]);
    },
    /** Records a snapshot in the revision of a stack, as a deployment with a backup does. */
    record(name: string, snapshotId: string) {
      const rollout = { phase: "succeeded", backups: [{ volume: name, jobId: "j", snapshotId }] };
      const row = { id: "st/1", stack: "st", number: 1, rollout } as unknown as StackRevision;
      commit([insertRow("stackRevisions", row)]);
    },
    upgradeNode() {
      const description = testDescription({ featureLevel: featureLevels.releases });
      commit([updateRow("nodes", lookUp(store.view(), "nodes", "n1"), { description })]);
    },
    downgradeNode() {
      const description = testDescription({ featureLevel: featureLevels.delivery });
      commit([updateRow("nodes", lookUp(store.view(), "nodes", "n1"), { description })]);
    },
    setNodeState(state: "ready" | "down") {
      commit(
        [...store.view().table("nodes").all()].map((row) => updateRow("nodes", row, { state })),
      );
    },
  };
}

test("volumes that share a repository are backed up one after another, on schedule", () => {
  const { advance, job, finish } = setUp("a", "b");
  advance(149 * minuteMs);
  expect(job("a")).toBeUndefined();
  advance(minuteMs);
  expect([job("a")?.createsRepository, job("b")]).toEqual([true, undefined]);
  finish("a", null, "another-node");
  expect(job("b")).toBeUndefined();
  finish("a");
  expect(job("b")?.createsRepository).toBe(false);
  finish("b");
  advance(dayMs);
  expect(job("a")).toMatchObject({ kind: "backup", createsRepository: false });
});

test.for([
  ["offsite", false],
  ["other", true],
] as const)(
  "a secret that is created again as %s may create a repository: %s",
  ([name, createsRepository]) => {
    const { request, finish, replaceSecret, change, job } = setUp("a");
    request("a");
    finish("a");
    replaceSecret(name);
    change("a", { labels: { "shoal.backup": name } });
    request("a");
    expect(job("a")).toMatchObject({ kind: "backup", createsRepository });
  },
);

test("a canceled backup ends, whether it runs or waits, and is not tried again", () => {
  const { advance, job, request, cancel, notice } = setUp("a", "b");
  request("a");
  request("b");
  cancel("b");
  cancel("a");
  expect([job("a"), job("b")]).toEqual([undefined, undefined]);
  expect(() => cancel("a")).toThrow("none is in progress");
  advance(150 * minuteMs);
  cancel("a");
  cancel("b");
  advance(60 * minuteMs);
  expect([job("a"), notice("a")]).toEqual([undefined, expect.stringContaining("it was canceled")]);
});

test("a node of an earlier release is told to limit its tags and its retention to the lineage", () => {
  const { request, job } = setUp("a");
  request("a");
  expect(job("a")?.swarmId).toBe("cluster.0,shoal-lineage=a");
});

test("the retention spares a snapshot that a revision records, also on an earlier release", () => {
  const { request, job, change, record, upgradeNode } = setUp("a");
  change("a", { labels: { "shoal.backup": "offsite", "shoal.backup.keep": "1" } });
  request("a");
  expect(job("a")?.retention).toEqual({ last: 1 });
  record("a", "abc");
  expect(job("a")?.retention).toBeNull();
  upgradeNode();
  expect(job("a")).toMatchObject({ retention: { last: 1 }, keptIds: ["abc"] });
});

test("a scheduled backup is tried three times, and is overdue at the second scheduled time", () => {
  const { advance, job, finish, notice, isOverdue } = setUp("a");
  advance(150 * minuteMs);
  for (let attempt = 1; attempt <= 3; attempt++) {
    expect(job("a")).toBeDefined();
    finish("a", "wrong password");
    advance(10 * minuteMs);
  }
  expect([job("a"), isOverdue()]).toEqual([undefined, false]);
  expect(notice("a")).toBe("the last backup of volume a failed: wrong password");
  advance(dayMs);
  expect(isOverdue()).toBe(true);
  finish("a");
  expect([notice("a"), isOverdue()]).toEqual([null, false]);
});

test("a request during a backup starts another one afterwards", () => {
  const { request, job, finish } = setUp("a");
  request("a");
  const first = job("a")?.id;
  request("a");
  finish("a");
  expect(job("a")?.id).toEqual(expect.not.stringMatching(first ?? ""));
  finish("a");
  expect(job("a")).toBeUndefined();
});

test("a job fails when its node goes down, and a missed backup runs when the node returns", () => {
  const { request, advance, job, notice, setNodeState } = setUp("a");
  request("a");
  setNodeState("down");
  expect(notice("a")).toContain("failed: node n1 went down");
  advance(3 * dayMs);
  expect(job("a")).toBeUndefined();
  setNodeState("ready");
  expect(job("a")?.kind).toBe("backup");
});

test("a repository is pruned and checked once a week, and a failure is reported", () => {
  const { advance, job, finish, notice } = setUp("a", "b");
  const maintainedOnDays: number[] = [];
  for (let day = 1; day <= 15; day++) {
    advance(dayMs);
    for (let name = "a"; job("a") ?? job("b"); name = name === "a" ? "b" : "a") {
      const isMaintenance = job(name)?.kind === "maintenance";
      if (isMaintenance) maintainedOnDays.push(day);
      finish(name, isMaintenance && day === 14 ? "a pack is damaged" : null);
    }
    if (day === 14) expect(notice("a")).toContain("failed: a pack is damaged");
  }
  // After the failure, the other volume tries too, and both try again after their next backup.
  expect(maintainedOnDays).toEqual([7, 14, 14, 15, 15]);
  expect(notice("a")).toBeNull();
});

/** Runs the jobs of a week on volume a, and returns the part that its check has read. */
function runWeek({ advance, job, finish }: ReturnType<typeof setUp>, error: string | null = null) {
  advance(7 * dayMs);
  finish("a");
  const { part } = job("a") ?? {};
  finish("a", error);
  return part && `${part.number}/${part.count}`;
}

test("the checks read one part after another, and repeat a part until it is intact", () => {
  const fixture = setUp("a");
  const setShare = (share: string) =>
    fixture.change("a", { labels: { "shoal.backup": "offsite", "shoal.backup.check": share } });
  expect([runWeek(fixture), runWeek(fixture, "a pack is damaged")]).toEqual(["1/10", "2/10"]);
  expect(fixture.notice("a")).toBe("checking the backups of volume a failed: a pack is damaged");
  expect(fixture.isCheckFailed()).toBe(true);
  expect([runWeek(fixture), fixture.isCheckFailed()]).toEqual(["2/10", false]);
  setShare("50%");
  expect([runWeek(fixture), runWeek(fixture), runWeek(fixture)]).toEqual(["1/2", "2/2", "1/2"]);
  setShare("0%");
  expect(runWeek(fixture)).toBeNull();
});

test("a prune that fails is not reported as a failed check", () => {
  const { advance, finish, warn, notice, isCheckFailed } = setUp("a");
  advance(7 * dayMs);
  finish("a");
  warn("a", "the repository is locked");
  expect(notice("a")).toBe("pruning the backups of volume a failed: the repository is locked");
  expect(isCheckFailed()).toBe(false);
});

test("a job that falls silent frees its repository after 30 minutes", () => {
  const { request, advance, job, reportAlive, notice } = setUp("a", "b");
  request("a");
  request("b");
  for (let reports = 0; reports < 3; reports++) {
    advance(29 * minuteMs);
    reportAlive("a");
  }
  expect(job("b")).toBeUndefined();
  advance(30 * minuteMs);
  expect(notice("a")).toContain("node n1 reported no progress for 30m");
  expect(job("b")?.kind).toBe("backup");
});

test("a node of an earlier release is not expected to report, and gets no verification", () => {
  const { request, advance, job, verify, downgradeNode } = setUp("a");
  downgradeNode();
  expect(() => verify("a")).toThrow("node n1 runs an earlier release");
  request("a");
  advance(60 * minuteMs);
  expect(job("a")?.kind).toBe("backup");
});

test("a restore interrupts a prune, and delays no backup of another volume", () => {
  const { advance, finish, job, restore, request, change, notice } = setUp("a");
  advance(7 * dayMs);
  finish("a");
  expect(job("a")?.kind).toBe("maintenance");
  restore("copy");
  expect([job("a"), notice("a")]).toEqual([undefined, null]);
  request("a");
  expect(job("a")?.kind).toBe("backup");
  finish("a");
  change("copy", { transfer: null });
  expect(job("a")?.kind).toBe("maintenance");
});

test("a snapshot that does not restore is reported until a verification succeeds", () => {
  const { verify, request, job, finish, warn, notice, isCheckFailed } = setUp("a", "b");
  verify("a");
  request("b");
  expect([job("a")?.kind, job("b")?.kind]).toEqual(["verification", "backup"]);
  finish("a", "no space left");
  expect([notice("a"), isCheckFailed()]).toEqual([null, false]);
  verify("a");
  warn("a", "a pack is damaged");
  verify("a");
  finish("a", "no space left");
  expect(notice("a")).toContain(
    "snapshot aaaaaaaa of volume a does not restore: a pack is damaged",
  );
  expect(isCheckFailed()).toBe(true);
  verify("a");
  finish("a");
  expect([notice("a"), isCheckFailed()]).toEqual([null, false]);
});

test("the label shoal.backup.check is refused while a manager would ignore it", () => {
  const store = createStore(controlFeatures);
  const description = testDescription({ featureLevel: featureLevels.delivery });
  const manager = { raftId: "1", address: "192.0.2.1:2377" };
  createTestProposer(store, createTestClock()).commit([
    insertRow("nodes", testNode("m1", { description, role: "manager", manager })),
  ]);
  const { task, ...spec } = aServiceSpec("db");
  const volume = {
    labels: { "shoal.backup.check": "5%" },
    driver: null,
    noCopy: false,
    subpath: "",
  };
  const container = {
    ...task.container,
    mounts: [aMount({ kind: "volume", source: "db", volume })],
  };
  expect(() =>
    checkServiceLabels(store.view(), { ...spec, task: { ...task, container } }, null),
  ).toThrow("does not support the label shoal.backup.check");
});

test("a volume that has left the directory with its backups says so until the next backup", () => {
  const { request, finish, change, notice, setNodeState } = setUp("a");
  request("a");
  finish("a");
  expect(notice("a")).toBeNull();
  change("a", { nodeId: "n2", nodeName: "n2" });
  expect(notice("a")).toMatch(/last backed up to a directory on .*; unless n2 mounts the same one/);
  expect(notice("a")).toContain('"shoal volume move a host"');
  setNodeState("down");
  expect(notice("a")).not.toContain("volume move");
  setNodeState("ready");
  request("a");
  finish("a", null, "n2");
  expect(notice("a")).toBeNull();
});

test("the advice for a lost node says that a backup directory is on that node", () => {
  const { request, finish, setNodeState, notice } = setUp("a");
  request("a");
  finish("a");
  setNodeState("down");
  expect(notice("a")).toMatch(/restore a" for .* mounts the backup directory of n1\)/);
});

test("a transfer that is being prepared says why the previous one failed", () => {
  const { change, restore, notice } = setUp("a");
  const failure = { transferId: "t", nodeId: "n2", reason: "no answer", at: 0 as InstantMs };
  change("a", { failures: [failure] });
  restore("a");
  expect(notice("a")).toMatch(/: preparing; the last transfer .* failed: no answer$/);
});

test.for([
  [4_000, 4_000],
  [-5 * minuteMs, 10_000],
])("a backup of 10 s whose snapshot is %i ms old counts as %i ms old", ([ageMs = 0, expected]) => {
  const { request, advance, finishWithAge } = setUp("a");
  request("a");
  advance(10_000);
  expect(finishWithAge("a", ageMs)).toBe(expected);
});
