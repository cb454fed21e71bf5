import { expect, test } from "vitest";
import { instant } from "../../../model/testing/rows.ts";
import { forkLineage, lineageAfterRestore, relateSnapshots } from "./backup-history.ts";
import type { BackupOwner } from "./backup-owner.ts";
import { selectSnapshot } from "./backup-selection.ts";
import { anOwner, dayMs, type TestBackup, takeSnapshots } from "./testing/snapshots.ts";

const first = anOwner();
const redeployed = anOwner({ lineage: "second" });
const upgraded = anOwner({ untaggedSince: instant(2 * dayMs) });
const recovered = anOwner({ recoveryId: "r1" });
const recoveredAgain = anOwner({ recoveryId: "r2" });
const staging = anOwner({ clusterId: "staging", lineage: "staged" });
/** A volume on another swarm, into which the first snapshot of a test has been restored. */
const seeded = anOwner({ clusterId: "staging", lineage: "0".repeat(25) });

/** A cluster's ID stands for a swarm that has no volume of the name. */
type Caller = BackupOwner | string;

function relate(caller: Caller, backups: readonly TestBackup[]) {
  const swarm = typeof caller === "string" ? { clusterId: caller, recoveryId: null } : caller;
  const owner = typeof caller === "string" ? null : caller;
  return { swarm, snapshots: relateSnapshots(takeSnapshots(...backups), swarm, owner) };
}

/** Returns the index of the selected backup, or the indexes that the user must choose from. */
function select(caller: Caller, backups: readonly TestBackup[], day: number | null = null) {
  const { swarm, snapshots } = relate(caller, backups);
  const at = day === null ? null : instant(day * dayMs);
  const selection = selectSnapshot(snapshots, { at, swarm, hasVolume: typeof caller !== "string" });
  if (selection.kind === "selected") return snapshots.indexOf(selection.snapshot);
  return selection.kind === "none" ? [] : selection.choices.map((item) => snapshots.indexOf(item));
}

/** Parses backups of the form `OWNER DAY [SIZE]`. The owner `untagged` records no lineage. */
function parse(text: string): TestBackup[] {
  const owners = { first, redeployed, upgraded, recovered, recoveredAgain, staging, seeded };
  return text.split(", ").map((item) => {
    const [name, day, size = 100] = item.split(" ");
    return [owners[name as keyof typeof owners] ?? "cluster", Number(day), Number(size)];
  });
}

test.for<[string, Caller, string, number | number[]]>([
  ["the newest of the volume", first, "first 1, first 2", 1],
  ["a removed volume", "cluster", "first 1, first 2", 1],
  ["a redeployed volume without a backup", redeployed, "first 1, first 2", 1],
  ["a redeployed volume with an empty backup", redeployed, "first 1, redeployed 2 0", [1, 0]],
  ["a redeployed, initialized database", redeployed, "first 1, redeployed 2 40", [1, 0]],
  ["new data that has outgrown the earlier", redeployed, "first 1, redeployed 2 200", 1],
  ["earlier data that was restored", first, "first 1, redeployed 2 200", 0],
  ["a volume that was emptied", first, "first 1, first 2, first 3 0", [2, 1]],
  ["a volume that was always empty", first, "first 1 0, first 2 0", 1],
  ["a new swarm", "new", "first 1, first 2", 1],
  ["a new swarm, after a slip", "new", "first 1, redeployed 2 40", [1, 0]],
  ["a new swarm, after a trial deployment", "new", "first 1 40, redeployed 2", 1],
  ["a new swarm, after a slip was undone", "new", "first 1, redeployed 2 40, first 3", 2],
  ["a new swarm, with staging", "new", "first 1, staging 2 200", [1, 0]],
  ["a new swarm, with a copy in staging", "new", "first 1, seeded 2 200", [1, 0]],
  ["a new swarm, after a recovery", "new", "first 1, recovered 2 90", 1],
  ["a new swarm, with a cloned swarm", "new", "first 1, recovered 2, first 3, recovered 4", [3, 2]],
  ["a new swarm, with only untagged", "new", "untagged 1, untagged 2", 1],
  ["a new swarm, with an empty untagged", "new", "untagged 1, untagged 2 0", [1, 0]],
  ["a new swarm, after an upgrade", "new", "untagged 3, upgraded 4 90", 1],
  ["deployed first on a new swarm", staging, "first 1", [0]],
  ["deployed first and backed up", staging, "first 1, staging 2 40", [1, 0]],
  ["staging beside production", staging, "first 1, staging 2 40, first 3", 1],
  ["production beside staging", first, "first 1, seeded 2 200", 0],
  ["a restored volume without a backup", seeded, "first 1, first 2", 0],
  ["a restored volume with a backup", seeded, "first 1, seeded 2 90", 1],
  ["a recovered swarm without a backup", recovered, "first 1, first 2", 1],
  ["a recovered swarm beside its original", recovered, "first 1, recovered 2 90, first 3", 1],
  ["the original beside a recovered swarm", first, "first 1, recovered 2", 0],
  ["a swarm that was recovered twice", recoveredAgain, "first 1, recovered 2", 1],
  [
    "a recovery after a clone",
    recoveredAgain,
    "first 1, recovered 2, first 3, recovered 4",
    [3, 2],
  ],
  ["an upgraded volume", upgraded, "untagged 1 40, untagged 3", 1],
  ["an upgraded, redeployed volume", upgraded, "untagged 1, untagged 3 40", [1, 0]],
  ["an upgraded and recovered volume", { ...upgraded, recoveryId: "r1" }, "untagged 3", 0],
  ["a redeployed volume with untagged", redeployed, "untagged 1", 0],
])("a restore without --at: %s", ([, caller, backups, expected]) => {
  expect(select(caller, parse(backups))).toEqual(expected);
});

test.for<[string, Caller, string, number, number | number[]]>([
  ["the volume's own", first, "first 1, first 2, first 3", 2.5, 1],
  ["before all snapshots", first, "first 1", 0.5, []],
  ["before a redeployment", redeployed, "first 1, redeployed 3 40", 2, 0],
  ["before a recovery", recovered, "first 1, recovered 3", 2, 0],
  ["when only staging has one", first, "staging 1, first 3", 2, [0]],
])("a restore at a time: %s", ([, caller, backups, day, expected]) => {
  expect(select(caller, parse(backups), day)).toEqual(expected);
});

test("earlier data does not stand in for a snapshot that has expired", () => {
  const { swarm, snapshots } = relate(redeployed, parse("first 1, redeployed 2, redeployed 4"));
  const query = { at: instant(3 * dayMs), swarm, hasVolume: true };
  expect(selectSnapshot(snapshots.toSpliced(1, 1), query).kind).toBe("ambiguous");
});

test("a restore continues a lineage only in the swarm that has it", () => {
  const backups = parse("untagged 1, first 2, redeployed 3, recovered 4, staging 5");
  const { snapshots } = relate(redeployed, backups);
  const forks = snapshots.map(forkLineage);
  expect(snapshots.map((snapshot) => [snapshot.relation, lineageAfterRestore(snapshot)])).toEqual([
    ["earlier", forks[0]],
    ["earlier", "first"],
    ["current", undefined],
    ["other-swarm", forks[3]],
    ["other-swarm", forks[4]],
  ]);
});

test("the list from a node of an earlier release gives its newest snapshot", () => {
  const listed = takeSnapshots([first, 1], [first, 2]).map(({ origin: _, ...rest }) => rest);
  const snapshots = relateSnapshots(listed, first, first);
  expect(selectSnapshot(snapshots, { at: null, swarm: first, hasVolume: true })).toMatchObject({
    snapshot: { time: 2 * dayMs, relation: "unknown" },
  });
});

test("a snapshot that is dated in the future is not taken for the newest", () => {
  const { swarm, snapshots } = relate(first, parse("first 1, first 2, first 91"));
  const query = { at: null, swarm, hasVolume: true, now: instant(3 * dayMs) };
  expect(selectSnapshot(snapshots, query)).toMatchObject({
    kind: "ambiguous",
    choices: [snapshots[1], snapshots[2]],
  });
});

test.for([
  ["a clock was ahead", "first 1, first 9, first 2, first 3"],
  ["a clock was behind", "first 5, first 6, first 7, first 1"],
  ["an earlier release began the series", "untagged 9, first 2, first 3, first 3"],
])("the snapshot that was taken last is the newest if %s", ([, backups = ""]) => {
  const { swarm, snapshots } = relate(first, parse(backups));
  const query = { at: null, swarm, hasVolume: true, now: instant(10 * dayMs) };
  expect(snapshots.map(({ id }) => id[0])).toEqual(["0", "1", "2", "3"]);
  expect(selectSnapshot(snapshots, query)).toEqual({ kind: "selected", snapshot: snapshots[3] });
});
