/** The snapshots of a volume in a backup repository. */
import type { InstantMs } from "../../../lib/clock.ts";
import { toAppliedSteps } from "./applied-steps.ts";

export interface BackupSnapshot {
  /** The ID that restic uses, as 64 hex digits. */
  readonly id: string;
  readonly time: InstantMs;
  /** The total size of the files. Null if the snapshot does not record it. */
  readonly sizeBytes: number | null;
  /** The space that the files took, without holes and hard links. Absent if it is not recorded. */
  readonly diskBytes?: number | undefined;
  /** The mode in which the snapshot was taken. */
  readonly mode: string;
  /** The IDs of the release steps that the data has. Absent in a snapshot of an earlier release. */
  readonly steps?: readonly string[] | undefined;
  /** Absent in a row, and in the list from a node of an earlier release. */
  readonly origin?: SnapshotOrigin;
}

/** A swarm that is restored from a swarm backup keeps its cluster ID, but the original may live on. */
export interface SwarmIdentity {
  readonly clusterId: string;
  readonly recoveryId: string | null;
}

export interface SnapshotOrigin extends SwarmIdentity {
  /** The lineage and the stack are null if an earlier release took the snapshot. */
  readonly lineage: string | null;
  readonly stack: string | null;
  /** When the swarm took its first snapshot of the lineage. */
  readonly since: InstantMs;
  /** The time from which the cluster's snapshots without a lineage continue into this one. */
  readonly untaggedSince: InstantMs | null;
  /** The position of the last snapshot that existed before this one. Absent if none is recorded. */
  readonly after?: number | undefined;
}

/** The progress of a running backup or restore. */
export interface BackupProgress {
  readonly bytesDone: number;
  /** Zero while the total is unknown. */
  readonly bytesTotal: number;
}

/**
 * Returns the place of a snapshot among those under its name. It is the snapshot's time, unless a
 * clock was wrong and that time is not later than the place of its predecessor.
 */
export function positionOf({ time, origin }: BackupSnapshot): number {
  return Math.max(time, (origin?.after ?? -1) + 1);
}

/** Returns the snapshots in the order in which they were taken. */
export function sortSnapshots(snapshots: readonly BackupSnapshot[]): BackupSnapshot[] {
  return snapshots.toSorted((a, b) => positionOf(a) - positionOf(b));
}

/** Returns the fields of a snapshot that a row keeps. */
export function toStoredSnapshot(snapshot: BackupSnapshot): BackupSnapshot {
  const { id, time, sizeBytes, diskBytes, mode } = snapshot;
  const steps = toAppliedSteps(snapshot.steps);
  const optional = { ...(diskBytes !== undefined && { diskBytes }), ...(steps && { steps }) };
  return { id, time, sizeBytes, mode, ...optional };
}
