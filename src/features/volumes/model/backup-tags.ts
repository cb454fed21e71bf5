/** The tags with which a restic snapshot records its origin. */
import type { InstantMs } from "../../../lib/clock.ts";
import { toAppliedSteps } from "./applied-steps.ts";
import { type BackupOwner, isOwnSnapshot } from "./backup-owner.ts";
import { type BackupSnapshot, positionOf, type SwarmIdentity } from "./backup-snapshot.ts";

/** The recovery ID in the tag of a swarm that has never been recovered. */
const noRecovery = "0";

/** The value always has a dot, so that the retention of an earlier release does not match it. */
export function formatSwarm({ clusterId, recoveryId }: SwarmIdentity): string {
  return `${clusterId}.${recoveryId ?? noRecovery}`;
}

/**
 * Returns the tags that identify the data and its swarm, without the name of the first one. A node
 * of an earlier release writes this text after `shoal-swarm=`, and limits its retention to it.
 */
export function formatOwner(owner: BackupOwner): string {
  return `${formatSwarm(owner)},shoal-lineage=${owner.lineage}`;
}

/** Returns the tags for the owner's next snapshot. `snapshots` is sorted, oldest first. */
export function writeOriginTags(
  owner: BackupOwner,
  snapshots: readonly BackupSnapshot[],
): string[] {
  const own = snapshots.filter((snapshot) => isOwnSnapshot(snapshot, owner));
  const since = own[0]?.origin?.since ?? own[0]?.time;
  const continuesUntagged = snapshots.some(({ origin }) => origin?.lineage === null);
  const untaggedSince = continuesUntagged ? owner.untaggedSince : null;
  const last = snapshots.at(-1);
  return [
    ...`shoal-swarm=${formatOwner(owner)}`.split(","),
    // No user can have a stack with another name.
    `shoal-stack=${/^[\w.-]{1,255}$/.test(owner.stack) ? owner.stack : ""}`,
    ...(since === undefined ? [] : [`shoal-since=${since}`]),
    ...(untaggedSince === null ? [] : [`shoal-untagged-since=${untaggedSince}`]),
    ...(last === undefined ? [] : [`shoal-after=${positionOf(last)}`]),
    ...(owner.steps === undefined ? [] : [`shoal-steps=${owner.steps.join(".")}`]),
  ];
}

export function readTag(tags: readonly string[], key: string): string | null {
  return tags.find((tag) => tag.startsWith(`${key}=`))?.slice(key.length + 1) ?? null;
}

export function readSnapshot(id: string, time: InstantMs, tags: readonly string[]): BackupSnapshot {
  const readNumber = (key: string) => {
    const text = readTag(tags, key) ?? "";
    return /^\d{1,15}$/.test(text) ? Number(text) : null;
  };
  const [clusterId = "", recoveryId = noRecovery] = (readTag(tags, "shoal-swarm") ?? "").split(".");
  const steps = toAppliedSteps(readTag(tags, "shoal-steps")?.split(".").filter(Boolean));
  return {
    id,
    time,
    sizeBytes: readNumber("shoal-size"),
    diskBytes: readNumber("shoal-disk") ?? undefined,
    mode: readTag(tags, "shoal-mode") ?? "",
    ...(steps && { steps }),
    origin: {
      clusterId,
      recoveryId: recoveryId === noRecovery ? null : recoveryId,
      lineage: readTag(tags, "shoal-lineage"),
      stack: readTag(tags, "shoal-stack"),
      since: (readNumber("shoal-since") ?? time) as InstantMs,
      untaggedSince: readNumber("shoal-untagged-since") as InstantMs | null,
      after: readNumber("shoal-after") ?? undefined,
    },
  };
}
