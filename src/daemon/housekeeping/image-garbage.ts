/** Finds the images and the build cache that garbage collection may remove. */

import type { CacheMounts } from "../../image/builder/steps/run-mounts.ts";
import {
  type ImageRemovalReason,
  isRemovable,
  planImageRemovals,
} from "../../image/collection/removal-plan.ts";
import { type Clock, isTrusted } from "../../lib/clock.ts";
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import type { CollectableImages, StoredImage } from "../../specs/image/collectable-images.ts";
import { digestHex } from "../../specs/image/content-store.ts";
import type { ImageNeed } from "../../wire/used-images.ts";
import type { GarbageSource } from "./garbage-source.ts";

export const reasons: Readonly<Record<ImageRemovalReason, string>> = {
  cache: "a cached build step",
  unneeded: "fetched for a task, and no revision needs it",
  superseded: "its tag has moved, and no revision needs it any more",
  "on-manager": "only earlier revisions need it, and a manager keeps a copy",
  "old-revision": "only old revisions needed it, and they can no longer be restored",
};

export interface ImageGarbageOptions {
  readonly images: Pick<CollectableImages, "beginRound" | "noteUse" | "save">;
  readonly isManager: () => boolean;
  /** Returns null outside a swarm. Rejects with a ShoalError if no manager replies. */
  readonly askForNeeds: (keys: readonly string[]) => Promise<readonly ImageNeed[] | null>;
  readonly clock: Clock;
}

/** With `isSelected`, it yields only those of the selected images that nothing needs. */
export function imageGarbage(
  options: ImageGarbageOptions,
  isSelected?: (image: StoredImage) => boolean,
): GarbageSource {
  const { images, clock } = options;
  return async function* (scope, reportProblem) {
    if (scope === "expired" && !isTrusted(clock)) return;
    const round = images.beginRound();
    try {
      const removable = round.images.filter(
        (image) =>
          isRemovable(image) &&
          (scope !== "expired" || image.origin === "fetched") &&
          isSelected?.(image) !== false,
      );
      if (removable.length === 0) return;
      const keys = [...new Set(removable.flatMap((image) => image.keys))];
      const needs = await options.askForNeeds(keys).catch((error: unknown) => {
        if (!(error instanceof ShoalError)) throw error;
        reportProblem(`all images stay, because no manager replied: ${errorMessage(error)}`);
        return null;
      });
      const removals = planImageRemovals({
        images: round.images,
        needs,
        isManager: options.isManager(),
        expiredAt: scope === "expired" ? clock.now() : null,
      });
      if (scope === "expired" && needs !== null) await recordUses(images, removable, needs);
      for (const { image, reason, bytes } of removals) {
        if (isSelected !== undefined && (!isSelected(image) || reason === "on-manager")) continue;
        const kind = reason === "cache" ? "build cache" : "image";
        const remove = () => round.remove(image.id);
        yield { kind, name: image.name, bytes, reason: reasons[reason], remove };
      }
    } finally {
      round.end();
    }
  };
}

/** Restarts the retention period of the images that are still in use, and keeps their order. */
async function recordUses(
  images: ImageGarbageOptions["images"],
  candidates: readonly StoredImage[],
  needs: readonly ImageNeed[],
): Promise<void> {
  const neededKeys = new Set(needs.map(({ key }) => key));
  const used = candidates.filter(({ keys }) => keys.some((key) => neededKeys.has(key)));
  for (const { id } of used.sort((a, b) => a.usedAt - b.usedAt)) images.noteUse(id);
  if (used.length > 0) await images.save();
}

/** Yields what interrupted pulls have left. The image store removes it after a day by itself. */
export function downloadGarbage(images: CollectableImages): GarbageSource {
  return async function* (scope) {
    if (scope === "expired") return;
    for await (const { digest, bytes } of images.listLeftovers()) {
      yield {
        kind: "download",
        name: digestHex(digest).slice(0, 12),
        bytes,
        reason: "left by an interrupted pull",
        remove: () => images.removeLeftover(digest),
      };
    }
  };
}

/** Yields the unpacked layers that no container uses, while space is short. Their blobs stay. */
export function idleLayerGarbage(images: CollectableImages): GarbageSource {
  return async function* (_scope, _reportProblem, shortage) {
    for (const { diffId, bytes } of shortage === undefined ? [] : images.listIdleLayers()) {
      yield {
        kind: "unpacked layer",
        name: digestHex(diffId).slice(0, 12),
        bytes,
        reason: "no container uses it, and it can be unpacked again",
        remove: () => images.removeIdleLayer(diffId),
      };
    }
  };
}

/** Yields the directories of `RUN --mount=type=cache` that no build is using. */
export function cacheMountGarbage(mounts: CacheMounts): GarbageSource {
  return async function* (scope) {
    if (scope === "expired") return;
    for await (const { name, bytes } of mounts.listIdle()) {
      yield {
        kind: "build cache",
        name: name.slice(0, 12),
        bytes,
        reason: "a cache mount that no build is using",
        remove: () => mounts.remove(name),
      };
    }
  };
}
