/**
 * Relates the snapshots under a volume's name to its current data. The name may have had other data
 * before, and other swarms may use it in the same repository.
 */
import type { InstantMs } from "../../../lib/clock.ts";
import { type BackupOwner, isSameSwarm } from "./backup-owner.ts";
import type { BackupSnapshot, SnapshotOrigin, SwarmIdentity } from "./backup-snapshot.ts";
import { formatSwarm } from "./backup-tags.ts";

/** The relation is unknown if a node of an earlier release has listed the snapshot. */
export type SnapshotRelation = "current" | "earlier" | "other-swarm" | "unknown";

export interface RelatedSnapshot extends BackupSnapshot {
  readonly relation: SnapshotRelation;
  /** The recorded lineage, or the one that continues a snapshot without one. */
  readonly lineage: string | null;
}

/** The length of a lineage, which is that of a row's ID. */
const lineageLength = 25;
/** The number of volumes whose claims to snapshots without a lineage are considered. */
const claimsMax = 16;

/** `snapshots` is sorted, oldest first. `owner` is null if the swarm has no volume of this name. */
export function relateSnapshots(
  snapshots: readonly BackupSnapshot[],
  swarm: SwarmIdentity,
  owner: BackupOwner | null,
): RelatedSnapshot[] {
  const findLineage = createLineageLookup(snapshots, owner);
  const first = snapshots.find(
    ({ origin }) => origin && isSameSwarm(origin, swarm) && origin.lineage === owner?.lineage,
  );
  // What other swarms of the cluster took before this one began is its own past.
  const inheritsUntil = swarm.recoveryId === null ? 0 : (first?.origin?.since ?? Infinity);
  const relate = (snapshot: BackupSnapshot, lineage: string | null): SnapshotRelation => {
    const { origin, time } = snapshot;
    if (origin === undefined) return "unknown";
    if (owner?.lineage === forkLineage(snapshot)) return "current";
    const isOwnLineage = origin.clusterId === swarm.clusterId && lineage === owner?.lineage;
    if (isSameSwarm(origin, swarm)) return isOwnLineage ? "current" : "earlier";
    return isOwnLineage && time < inheritsUntil ? "current" : "other-swarm";
  };
  return snapshots.map((snapshot) => {
    const lineage = findLineage(snapshot);
    return { ...snapshot, lineage, relation: relate(snapshot, lineage) };
  });
}

/**
 * Returns the lineage that a volume has after a restore under the snapshot's own name, or undefined
 * if it keeps its lineage.
 */
export function lineageAfterRestore(snapshot: RelatedSnapshot): string | undefined {
  if (snapshot.relation === "current") return undefined;
  return (snapshot.relation === "earlier" && snapshot.lineage) || forkLineage(snapshot);
}

/** Returns the lineage of data that starts from this snapshot, but does not continue its series. */
export function forkLineage({ id }: BackupSnapshot): string {
  return id.slice(0, lineageLength);
}

/** Returns the same text for the snapshots that one swarm has taken of one lineage. */
export function seriesKey({ origin, lineage }: RelatedSnapshot): string {
  return `${origin && formatSwarm(origin)}/${lineage}`;
}

/** A snapshot without a lineage belongs to the latest volume that existed at its time and claims it. */
function createLineageLookup(
  snapshots: readonly BackupSnapshot[],
  owner: BackupOwner | null,
): (snapshot: BackupSnapshot) => string | null {
  type Claimant = Pick<SnapshotOrigin, "clusterId" | "lineage" | "untaggedSince">;
  const claims = new Map<string | null, Claimant & { readonly untaggedSince: InstantMs }>();
  for (const claimant of [...snapshots.map(({ origin }) => origin), owner]) {
    if (claimant?.untaggedSince == null) continue;
    claims.set(claimant.lineage, { ...claimant, untaggedSince: claimant.untaggedSince });
  }
  const latest = [...claims.values()]
    .sort((a, b) => b.untaggedSince - a.untaggedSince)
    .slice(0, claimsMax);
  return ({ origin, time }) =>
    origin?.lineage ??
    latest.find((claim) => claim.clusterId === origin?.clusterId && claim.untaggedSince <= time)
      ?.lineage ??
    null;
}
