import { expect, test } from "vitest";
import { instant } from "../../../model/testing/rows.ts";
import { findExpiredSnapshots } from "./backup-expiry.ts";
import { type BackupOwner, isRemovableSnapshot } from "./backup-owner.ts";
import type { BackupRetention } from "./backup-retention.ts";
import { anOwner, dayMs, type TestBackup, takeSnapshots } from "./testing/snapshots.ts";

const owner = anOwner();

// Day 4 is a Monday, day 31 is February 1, and day 365 is January 1.
test.for<[BackupRetention, number[], number[]]>([
  [{ last: 2 }, [1, 2, 2.5], [1]],
  [{ hourly: 2 }, [1, 1.01, 1.05, 1.06], [1, 1.05]],
  [{ daily: 2 }, [1, 2, 2.9, 3], [1, 2]],
  [{ weekly: 2 }, [2, 3.9, 4, 10.9], [2, 4]],
  [{ monthly: 2 }, [1, 30.9, 31, 32], [1, 31]],
  [{ yearly: 2 }, [1, 364.9, 365, 400], [1, 365]],
  [{ last: 1, weekly: 2 }, [2, 3, 4, 5], [2, 4]],
  [{ daily: 7 }, [1, 1.1, 1.2], [1.1]],
  // The clock was ahead during the first backup.
  [{ last: 2 }, [3, 1, 4], [3]],
  [{ daily: 2 }, [3, 1, 2, 4], [1, 2]],
])("the policy %j on the days %j removes %j", ([retention, days, expired]) => {
  const snapshots = takeSnapshots(...days.map((day) => [owner, day] as const));
  const times = findExpiredSnapshots(snapshots, retention).map(({ time }) => time);
  expect(times).toEqual(expired.map((day) => day * dayMs));
});

test("empty snapshots do not displace the last one with data", () => {
  const snapshots = takeSnapshots([owner, 1], [owner, 2], [owner, 3, 0], [owner, 4, 0]);
  expect(findExpiredSnapshots(snapshots, { last: 1 })).toEqual([snapshots[0], snapshots[2]]);
});

const upgraded = anOwner({ untaggedSince: instant(2 * dayMs) });

test.for<[string, BackupOwner | string, number, BackupOwner, boolean]>([
  ["its own", owner, 3, owner, true],
  ["another lineage's", anOwner({ lineage: "other" }), 3, owner, false],
  ["another cluster's", anOwner({ clusterId: "other" }), 3, owner, false],
  ["a recovered swarm's", anOwner({ recoveryId: "r" }), 3, owner, false],
  ["the original swarm's", owner, 3, anOwner({ recoveryId: "r" }), false],
  ["its own untagged", "cluster", 3, upgraded, true],
  ["an earlier row's untagged", "cluster", 1, upgraded, false],
  ["a skewed clock's untagged", "cluster", 2.001, upgraded, false],
  ["another cluster's untagged", "other", 3, upgraded, false],
  ["the original swarm's untagged", "cluster", 3, { ...upgraded, recoveryId: "r" }, false],
  ["an earlier generation's untagged", "cluster", 3, { ...upgraded, isOnlyData: false }, false],
  ["an earlier lineage's untagged", "cluster", 3, owner, false],
])("whether an owner may remove %s snapshot", ([, taker, day, remover, expected]) => {
  const snapshots = takeSnapshots([taker, day]);
  expect(snapshots.map((snapshot) => isRemovableSnapshot(snapshot, remover))).toEqual([expected]);
});

test("snapshots from a clock that was ahead neither expire nor displace others", () => {
  const owner = anOwner();
  const snapshots = takeSnapshots(...[1, 2, 3, 91, 92].map((day): TestBackup => [owner, day]));
  expect(findExpiredSnapshots(snapshots, { daily: 2 }, snapshots[2]?.time)).toEqual([snapshots[0]]);
});
