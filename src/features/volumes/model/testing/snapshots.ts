/** Builds snapshots and their owners for tests. */

import { instant } from "../../../../model/testing/rows.ts";
import type { BackupOwner } from "../backup-owner.ts";
import { type BackupSnapshot, sortSnapshots } from "../backup-snapshot.ts";
import { readSnapshot, writeOriginTags } from "../backup-tags.ts";

export const dayMs: number = 24 * 3_600_000;

export function anOwner(overrides: Partial<BackupOwner> = {}): BackupOwner {
  const swarm = { clusterId: "cluster", recoveryId: null };
  const data = { lineage: "first", stack: "shop", untaggedSince: null, isOnlyData: true };
  return { ...swarm, ...data, ...overrides };
}

/** A backup with its day and size. A cluster ID as its owner stands for a release without lineages. */
export type TestBackup = readonly [owner: BackupOwner | string, day: number, sizeBytes?: number];

/** Returns the snapshots with the tags that these backups write. Their IDs are 00000000, 11111111... */
export function takeSnapshots(...backups: readonly TestBackup[]): BackupSnapshot[] {
  const snapshots: BackupSnapshot[] = [];
  for (const [owner, day, sizeBytes = 100] of backups) {
    const origin =
      typeof owner === "string" ? [`shoal-swarm=${owner}`] : writeOriginTags(owner, snapshots);
    const tags = ["shoal", ...origin, "shoal-mode=pause", `shoal-size=${sizeBytes}`];
    const id = snapshots.length.toString(16).repeat(64);
    snapshots.push(readSnapshot(id, instant(day * dayMs), tags));
  }
  return sortSnapshots(snapshots);
}
