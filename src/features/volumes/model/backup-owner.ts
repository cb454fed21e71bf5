/** Decides which snapshots a swarm has made of a volume's current data. The name alone does not say. */
import { after, type InstantMs } from "../../../lib/clock.ts";
import type { BackupSnapshot, SwarmIdentity } from "./backup-snapshot.ts";

/** The data for which a swarm takes snapshots. */
export interface BackupOwner extends SwarmIdentity {
  readonly lineage: string;
  /** It is "" for the admins. */
  readonly stack: string;
  /** The time from which the cluster's snapshots without a lineage continue into this one. */
  readonly untaggedSince: InstantMs | null;
  /** True if no other data can have had the name since that time. */
  readonly isOnlyData: boolean;
  /** The IDs of the release steps that the data has. It is set only for a backup. */
  readonly steps?: readonly string[] | undefined;
}

/** A node's clock dates a snapshot, and the leader's clock dates a row. */
const clockSkewMsMax: number = 10 * 60_000;

export function isSameSwarm(a: SwarmIdentity, b: SwarmIdentity): boolean {
  return a.clusterId === b.clusterId && a.recoveryId === b.recoveryId;
}

/** Returns true if a snapshot is the owner's, or has no lineage and probably is. */
export function isOwnSnapshot({ origin, time }: BackupSnapshot, owner: BackupOwner): boolean {
  if (origin === undefined || !isSameSwarm(origin, owner)) return false;
  if (origin.lineage !== null) return origin.lineage === owner.lineage;
  return owner.untaggedSince !== null && time >= owner.untaggedSince;
}

/** Returns true if a snapshot is certainly the owner's. No other snapshot may be removed. */
export function isRemovableSnapshot(snapshot: BackupSnapshot, owner: BackupOwner): boolean {
  if (!isOwnSnapshot(snapshot, owner)) return false;
  if (snapshot.origin?.lineage !== null) return true;
  const since = owner.isOnlyData ? owner.untaggedSince : null;
  return since !== null && snapshot.time >= after(since, clockSkewMsMax);
}
