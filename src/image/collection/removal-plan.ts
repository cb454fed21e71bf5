/**
 * Decides which images garbage collection removes from a node, and in which order.
 *
 * A manager keeps every image that the swarm needs. A worker removes such an image only if a manager
 * has promised to keep a copy, which withdraws that copy from the manager's own round. The last
 * promise therefore always leaves a copy, even if the nodes change roles.
 */
import type { InstantMs } from "../../lib/clock.ts";
import type { StoredImage } from "../../specs/image/collectable-images.ts";
import type { ImageNeed, OldReference } from "../../wire/used-images.ts";

/** How long a fetched image stays after the swarm last needed it, unless the disk is low. */
export const unneededImageRetentionMs: number = 7 * 24 * 3_600_000;

export type ImageRemovalReason =
  "cache" | "unneeded" | "superseded" | "on-manager" | "old-revision";

export interface ImageRemoval {
  readonly image: StoredImage;
  readonly reason: ImageRemovalReason;
  /** The space that becomes free if the earlier removals have happened. */
  readonly bytes: number;
}

export interface RemovalInput {
  readonly images: readonly StoredImage[];
  /** The managers' replies about the removable images, or null if no manager has replied. */
  readonly needs: readonly ImageNeed[] | null;
  readonly isManager: boolean;
  /** If set, only the fetched images that have expired at this time are removed. */
  readonly expiredAt: InstantMs | null;
  /**
   * Set as a last resort. The images that only these references need are then removed too, and
   * finished tasks keep no image.
   */
  readonly old?: readonly OldReference[];
}

/** Returns false for the images of users. */
export function isRemovable({ origin, hasTag }: StoredImage): boolean {
  return origin === "fetched" || (origin !== null && !hasTag);
}

/** Lists the images that nothing needs, then those that a manager keeps, then those of old revisions. */
export function planImageRemovals(input: RemovalInput): readonly ImageRemoval[] {
  const needsByKey = new Map<string, ImageNeed[]>();
  for (const need of input.needs ?? []) {
    needsByKey.set(need.key, [...(needsByKey.get(need.key) ?? []), need]);
  }
  const indexes = new Map(input.old?.map(({ reference, index }) => [reference, index]));
  const ages = new Map<StoredImage, number>();
  const candidates = input.images.flatMap((image) => {
    const needs = image.keys.flatMap((key) => needsByKey.get(key) ?? []);
    const reason = findReason(image, needs, input, indexes);
    if (reason === "old-revision")
      ages.set(image, Math.max(...needs.map(({ reference }) => indexes.get(reference) ?? 0)));
    return reason === null ? [] : [{ image, reason }];
  });
  const rank = ({ reason }: Candidate) => ["on-manager", "old-revision"].indexOf(reason);
  const age = ({ image }: Candidate) => ages.get(image) ?? image.usedAt;
  candidates.sort((a, b) => rank(a) - rank(b) || age(a) - age(b));
  const helpful = withoutUselessLosses(input.images, candidates);
  return withFreedBytes(input.images, childrenFirst(input.images, helpful));
}

type Candidate = Omit<ImageRemoval, "bytes">;

function findReason(
  image: StoredImage,
  needs: readonly ImageNeed[],
  { needs: replies, isManager, expiredAt, old }: RemovalInput,
  oldReferences: ReadonlyMap<string, number>,
): ImageRemovalReason | null {
  if (!isRemovable(image) || image.isBusy) return null;
  if (image.hasFinishedTasks && old === undefined) return null;
  if (replies === null && image.origin !== "cache") return null;
  if (expiredAt !== null) {
    const hasExpired = expiredAt - image.usedAt >= unneededImageRetentionMs;
    return image.origin === "fetched" && needs.length === 0 && hasExpired ? "unneeded" : null;
  }
  if (needs.length === 0) {
    if (image.origin === "cache") return "cache";
    return image.origin === "fetched" ? "unneeded" : "superseded";
  }
  const promised = new Set(needs.filter(({ keptId }) => keptId === image.id).map(getReference));
  const hasOtherCopy = needs.every(({ reference }) => promised.has(reference));
  if (hasOtherCopy && !isManager) return "on-manager";
  return needs.every(({ reference }) => oldReferences.has(reference)) ? "old-revision" : null;
}

/** Drops the images of old revisions that have no layer or blob beyond those of the images that stay. */
function withoutUselessLosses(
  images: readonly StoredImage[],
  candidates: readonly Candidate[],
): readonly Candidate[] {
  const removed = new Set(childrenFirst(images, candidates).map(({ image }) => image));
  const kept = new Set(images.flatMap((one) => (removed.has(one) ? [] : [...one.parts.keys()])));
  return candidates.filter(
    ({ image, reason }) =>
      reason !== "old-revision" || [...image.parts.keys()].some((part) => !kept.has(part)),
  );
}

function getReference({ reference }: ImageNeed): string {
  return reference;
}

/** Moves each parent behind its last child, and drops those with a child that stays. */
function childrenFirst(
  images: readonly StoredImage[],
  candidates: readonly Candidate[],
): readonly Candidate[] {
  const children = new Counts(images.flatMap(({ parentId }) => parentId ?? []));
  const waiting = new Map<string, Candidate>();
  const ordered: Candidate[] = [];
  for (const candidate of candidates) {
    waiting.set(candidate.image.id, candidate);
    let next: Candidate | undefined = candidate;
    while (next !== undefined && !children.has(next.image.id)) {
      ordered.push(next);
      const parentId: string = next.image.parentId ?? "";
      children.subtract(parentId);
      next = waiting.get(parentId);
    }
  }
  return ordered;
}

function withFreedBytes(
  images: readonly StoredImage[],
  removals: readonly Candidate[],
): readonly ImageRemoval[] {
  const users = new Counts(images.flatMap(({ parts }) => [...parts.keys()]));
  return removals.map((removal) => {
    let bytes = 0;
    for (const [key, size] of removal.image.parts) {
      users.subtract(key);
      if (!users.has(key)) bytes += size;
    }
    return { ...removal, bytes };
  });
}

class Counts {
  readonly #counts = new Map<string, number>();

  constructor(keys: readonly string[]) {
    for (const key of keys) this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1);
  }

  has(key: string): boolean {
    return (this.#counts.get(key) ?? 0) > 0;
  }

  subtract(key: string): void {
    this.#counts.set(key, (this.#counts.get(key) ?? 0) - 1);
  }
}
