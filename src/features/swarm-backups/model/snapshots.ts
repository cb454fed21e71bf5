/**
 * The swarm's snapshots in a repository. Each image has its own snapshot, which is uploaded once.
 * The snapshot of the state is written last and names them, so it completes a backup.
 */
import type { InstantMs } from "../../../lib/clock.ts";
import { findExpiredSnapshots } from "../../volumes/model/backup-expiry.ts";
import { isSameSwarm } from "../../volumes/model/backup-owner.ts";
import type { BackupRetention } from "../../volumes/model/backup-retention.ts";
import type { BackupSnapshot, SwarmIdentity } from "../../volumes/model/backup-snapshot.ts";
import { formatSwarm, readSnapshot, readTag } from "../../volumes/model/backup-tags.ts";
import { supersededGraceMs } from "./limits.ts";

/** The host name of these snapshots. No volume can have it. */
export const swarmHost = "_swarm";
export const stateFile = "swarm.backup";
export const imageFile = "image.tar";

const stateTag = "shoal-state";
const imageTag = "shoal-image";
const usesKey = "shoal-uses";

interface SwarmSnapshot extends BackupSnapshot {
  readonly swarm: SwarmIdentity;
}
export interface StateSnapshot extends SwarmSnapshot {
  readonly recoveries: number;
  readonly index: number;
  /** The abbreviated IDs of the images' snapshots. */
  readonly uses: readonly string[];
}
export interface ImageSnapshot extends SwarmSnapshot {
  /** The reference in the specs, and what it has resolved to. */
  readonly reference: string;
  readonly digest: string;
}
export interface SwarmSnapshots {
  readonly states: readonly StateSnapshot[];
  readonly images: readonly ImageSnapshot[];
}

export function abbreviate(id: string): string {
  return id.slice(0, 8);
}

export function writeStateTags(state: Omit<StateSnapshot, "id" | "time" | "mode">): string[] {
  return [
    stateTag,
    ...writeCommonTags(state),
    `shoal-recoveries=${state.recoveries}`,
    `shoal-index=${state.index}`,
    ...state.uses.map((id) => `${usesKey}=${abbreviate(id)}`),
  ];
}

export function writeImageTags(image: Omit<ImageSnapshot, "id" | "time" | "mode">): string[] {
  return [
    imageTag,
    ...writeCommonTags(image),
    `shoal-name=${image.reference}`,
    `shoal-digest=${image.digest}`,
  ];
}

function writeCommonTags({
  swarm,
  sizeBytes,
}: Pick<SwarmSnapshot, "swarm" | "sizeBytes">): string[] {
  return [`shoal-swarm=${formatSwarm(swarm)}`, `shoal-size=${sizeBytes ?? 0}`];
}

/** Keeps the order of `listed`, which is by time. */
export function readSwarmSnapshots(
  listed: readonly {
    readonly id: string;
    readonly time: string;
    readonly tags?: readonly string[];
  }[],
): SwarmSnapshots {
  const [states, images]: [StateSnapshot[], ImageSnapshot[]] = [[], []];
  for (const { id, time, tags = [] } of listed) {
    const { origin, ...snapshot } = readSnapshot(id, Date.parse(time) as InstantMs, tags);
    const swarm = { clusterId: origin?.clusterId ?? "", recoveryId: origin?.recoveryId ?? null };
    const read = (key: string) => readTag(tags, `shoal-${key}`) ?? "";
    if (tags.includes(stateTag)) {
      const uses = tags.flatMap((tag) => readTag([tag], usesKey) ?? []);
      const order = { recoveries: Number(read("recoveries")), index: Number(read("index")) };
      states.push({ ...snapshot, swarm, ...order, uses });
    } else if (tags.includes(imageTag)) {
      images.push({ ...snapshot, swarm, reference: read("name"), digest: read("digest") });
    }
  }
  return { states, images };
}

/** Orders the states of one cluster from the oldest to the newest, without a clock. */
export function compareStates(a: StateSnapshot, b: StateSnapshot): number {
  return a.recoveries - b.recoveries || a.index - b.index;
}

/** Returns the images that a backup of the swarm names. Any other one may be cut off. */
export function listCompleteImages(
  all: SwarmSnapshots,
  swarm: SwarmIdentity,
): readonly ImageSnapshot[] {
  const used = new Set(listOwn(all.states, swarm).flatMap(({ uses }) => uses));
  return listOwn(all.images, swarm).filter(({ id }) => used.has(abbreviate(id)));
}

/**
 * Returns the IDs of the swarm's expired states, followed by those of the images that no remaining
 * state needs. The states of other swarms, also of its own before a recovery, are never removed.
 */
export function findObsoleteSnapshots(
  all: SwarmSnapshots,
  created: StateSnapshot,
  retention: BackupRetention,
): readonly string[] {
  const own = listOwn(all.states, created.swarm);
  const graceStart = created.time - supersededGraceMs;
  const newestThen = own.findLast(({ time }) => time <= graceStart);
  const expired = findExpiredSnapshots(own, retention, created.time).filter(
    (state) => state.time <= graceStart && state !== newestThen,
  );
  const used = new Set(all.states.flatMap((state) => (expired.includes(state) ? [] : state.uses)));
  const unused = listOwn(all.images, created.swarm).filter(({ id }) => !used.has(abbreviate(id)));
  return [...expired, ...unused].map(({ id }) => id);
}

/**
 * Returns the state that a restore takes, or the newest state of each swarm that may be meant. That
 * is the case if the repository has several clusters, or if one has gone on beside its recovery.
 */
export function selectState(
  states: readonly StateSnapshot[],
): { readonly selected: StateSnapshot } | { readonly choices: readonly StateSnapshot[] } {
  const bySwarm = new Map(
    states.toSorted(compareStates).map((one) => [formatSwarm(one.swarm), one]),
  );
  const [newest, ...others] = [...bySwarm.values()].sort(compareStates).reverse();
  if (newest === undefined) return { choices: [] };
  const isReplaced = (other: StateSnapshot) =>
    other.swarm.clusterId === newest.swarm.clusterId &&
    other.recoveries < newest.recoveries &&
    other.time < newest.time;
  const rivals = others.filter((other) => !isReplaced(other));
  return rivals.length === 0 ? { selected: newest } : { choices: [newest, ...rivals] };
}

function listOwn<T extends SwarmSnapshot>(
  snapshots: readonly T[],
  swarm: SwarmIdentity,
): readonly T[] {
  return snapshots.filter((snapshot) => isSameSwarm(snapshot.swarm, swarm));
}
