/** Selects the snapshot for a restore. It never guesses between the snapshots of different data. */
import type { InstantMs } from "../../../lib/clock.ts";
import { type RelatedSnapshot, seriesKey } from "./backup-history.ts";
import { isSameSwarm } from "./backup-owner.ts";
import type { SwarmIdentity } from "./backup-snapshot.ts";

export type SnapshotSelection =
  | { readonly kind: "selected"; readonly snapshot: RelatedSnapshot }
  | { readonly kind: "none" }
  | {
      readonly kind: "ambiguous";
      readonly reason: string;
      readonly choices: readonly RelatedSnapshot[];
    };

export interface SnapshotQuery {
  /** A prefix of the ID, or the time at or before which the snapshot was taken. */
  readonly at: string | InstantMs | null;
  readonly swarm: SwarmIdentity;
  /** True if the swarm has placed a volume of this name on a node. */
  readonly hasVolume: boolean;
  readonly now?: InstantMs | undefined;
}

/** A snapshot that is further in the future than this was taken while a clock was ahead. */
const clockSkewMsMax = 3_600_000;

/** `snapshots` is sorted, oldest first. */
export function selectSnapshot(
  snapshots: readonly RelatedSnapshot[],
  query: SnapshotQuery,
): SnapshotSelection {
  const { at } = query;
  if (typeof at === "string") {
    const snapshot = snapshots.find(({ id }) => id.startsWith(at));
    return snapshot === undefined ? { kind: "none" } : { kind: "selected", snapshot };
  }
  // Times are displayed in whole seconds, and a displayed time must select its snapshot.
  const isInTime = (time: InstantMs) => at === null || Math.floor(time / 1_000) * 1_000 <= at;
  const eligible = snapshots.filter(({ time }) => isInTime(time));
  const current = eligible.filter(isCurrent);
  const newest = findNewestOfEachSeries(eligible);
  const snapshot = findNewestOwn(current, query.swarm) ?? current.at(-1) ?? eligible.at(-1);
  if (snapshot === undefined) return { kind: "none" };
  const isPast = ({ time }: RelatedSnapshot) => time <= (query.now ?? time) + clockSkewMsMax;
  if (!isPast(snapshot)) {
    const choices = [...findNewestOfEachSeries(eligible.filter(isPast)), snapshot];
    const reason = "its newest snapshot is dated in the future, so a clock is or was wrong";
    return { kind: "ambiguous", reason, choices };
  }
  const isExpired =
    current.length === 0 && snapshots.some((other) => isCurrent(other) && isInTime(sinceOf(other)));
  const reason = isExpired
    ? "its current data has no snapshot of that time any longer"
    : findDoubt(snapshot, current, newest, query);
  if (reason !== null) return { kind: "ambiguous", reason, choices: newest };
  const hasData = ({ sizeBytes }: RelatedSnapshot) => (sizeBytes ?? 0) > 0;
  const others = snapshot.sizeBytes === 0 ? findNewestOfEachSeries(eligible.filter(hasData)) : [];
  if (others.length === 0) return { kind: "selected", snapshot };
  const choices = [snapshot, ...others];
  return { kind: "ambiguous", reason: "its newest snapshot is empty, and others are not", choices };
}

/** Returns the reason why the user may want another snapshot, or null. */
function findDoubt(
  snapshot: RelatedSnapshot,
  current: readonly RelatedSnapshot[],
  newest: readonly RelatedSnapshot[],
  { swarm, hasVolume }: SnapshotQuery,
): string | null {
  if (current.length === 0) {
    if (!newest.every((other) => other === snapshot || supersedes(snapshot, other))) {
      return "the repository has snapshots of different data under this name";
    }
    const isForeign = hasVolume && snapshot.relation === "other-swarm";
    return isForeign ? "only another swarm has backed up a volume of this name" : null;
  }
  const isRival = (other: RelatedSnapshot) =>
    other !== snapshot && other.lineage === snapshot.lineage && !supersedes(snapshot, other);
  if (
    findNewestOwn(current, swarm) === undefined &&
    findNewestOfEachSeries(current).some(isRival)
  ) {
    return "several swarms have continued its data";
  }
  // A database that was deployed on a new volume is not empty, but it is smaller than the lost one.
  const continued = new Set(current.map(seriesKey));
  const since = current.reduce((time, other) => Math.min(time, sinceOf(other)), Infinity);
  const isLost = (other: RelatedSnapshot) =>
    !continued.has(seriesKey(other)) && other.time < since && !isLarger(snapshot, other);
  return newest.some(isLost)
    ? "its current data has replaced other data that was not smaller"
    : null;
}

/** Returns true if the series of `later` has evidently taken the place of the one that `other` ends. */
function supersedes(later: RelatedSnapshot, other: RelatedSnapshot): boolean {
  if (later.origin === undefined || later.origin.clusterId !== other.origin?.clusterId)
    return false;
  const isSequence = isSameSwarm(later.origin, other.origin) || other.time < sinceOf(later);
  return isSequence && (later.lineage === other.lineage || isLarger(later, other));
}

/** Returns the last snapshot of each series, newest first. */
function findNewestOfEachSeries(snapshots: readonly RelatedSnapshot[]): RelatedSnapshot[] {
  const bySeries = new Map(snapshots.map((snapshot) => [seriesKey(snapshot), snapshot]));
  return [...bySeries.values()].sort((a, b) => b.time - a.time);
}

function findNewestOwn(current: readonly RelatedSnapshot[], swarm: SwarmIdentity) {
  return current.findLast(({ origin }) => origin !== undefined && isSameSwarm(origin, swarm));
}

function isCurrent({ relation }: RelatedSnapshot): boolean {
  return relation === "current";
}

function isLarger(a: RelatedSnapshot, b: RelatedSnapshot): boolean {
  return (a.sizeBytes ?? 0) > (b.sizeBytes ?? 0);
}

function sinceOf({ origin, time }: RelatedSnapshot): InstantMs {
  return origin?.since ?? time;
}
