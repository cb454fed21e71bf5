/** The last resort of a node that is short of space: the images of finished tasks and old revisions. */
import { isRemovable, planImageRemovals } from "../../image/collection/removal-plan.ts";
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import type { OldRevisionsUse } from "../../model/disk-usage.ts";
import type { StoredImage } from "../../specs/image/collectable-images.ts";
import { isDigest } from "../../specs/image/content-store.ts";
import type { GarbageSource } from "./garbage-source.ts";
import { type ImageGarbageOptions, reasons } from "./image-garbage.ts";
import type { AskAboutOld } from "./old-revisions.ts";

export interface OldRevisionOptions extends Omit<ImageGarbageOptions, "clock"> {
  readonly askAboutOld: AskAboutOld;
  /** Returns true if the disk has fewer inodes left than space. */
  readonly lacksInodes: () => Promise<boolean>;
}

/** A revision gives up an image only when the collector is about to remove it. */
export function oldRevisionGarbage(options: OldRevisionOptions): GarbageSource {
  const { askForNeeds, askAboutOld } = options;
  return async function* (_scope, reportProblem, shortage) {
    if (shortage === undefined) return;
    const round = options.images.beginRound();
    try {
      const keys = listKeys(round.images);
      const needs = keys.length === 0 ? null : await askForNeeds(keys);
      if (needs === null) return;
      const removals = planImageRemovals({
        images: (await options.lacksInodes()) ? round.images.map(withoutBlobs) : round.images,
        needs,
        old: await askAboutOld({ keys, oldRevisions: "list" }),
        isManager: options.isManager(),
        expiredAt: null,
      });
      const totalBytes = removals.reduce((sum, { bytes }) => sum + bytes, 0);
      const isWorthwhile = totalBytes >= (await shortage.readWorthwhileBytes());
      for (const { image, reason, bytes } of removals) {
        const isOld = reason === "old-revision";
        if (isOld && !isWorthwhile) return;
        const remove = async () => {
          if (isOld) await askAboutOld({ keys: image.keys, oldRevisions: "give-up" });
          if (isOld && (await askForNeeds(image.keys))?.length !== 0) return false;
          return await round.remove(image.id);
        };
        const kind = isOld ? "image of old revisions" : "image";
        yield { kind, name: image.name, bytes, reason: reasons[reason], remove };
      }
    } catch (error) {
      if (!(error instanceof ShoalError)) throw error;
      reportProblem(`old revisions keep their images: ${errorMessage(error)}`);
    } finally {
      round.end();
    }
  };
}

/** Returns the space that only the old revisions of each stack or service use, largest first. */
export async function measureOldRevisions(
  images: readonly StoredImage[],
  askAboutOld: AskAboutOld,
): Promise<readonly OldRevisionsUse[]> {
  const old = await askAboutOld({ keys: listKeys(images), oldRevisions: "list" });
  const owners = new Map(old.map(({ key, owner }) => [key, owner]));
  const findOwner = ({ keys }: StoredImage) => keys.map((key) => owners.get(key)).find(Boolean);
  // A parent that the classic builder has cached has the same layers as its child.
  const others = images.filter((image) => !isRemovable(image) || findOwner(image) === undefined);
  const counted = new Set(
    others.flatMap(({ origin, parts }) => (origin === "cache" ? [] : [...parts.keys()])),
  );
  const bytesByOwner = new Map<string, number>();
  for (const image of images) {
    const owner = findOwner(image);
    for (const [part, bytes] of image.parts) {
      if (owner === undefined || counted.has(part)) continue;
      counted.add(part);
      bytesByOwner.set(owner, (bytesByOwner.get(owner) ?? 0) + bytes);
    }
  }
  return [...bytesByOwner]
    .map(([name, bytes]) => ({ name, bytes }))
    .sort((a, b) => b.bytes - a.bytes);
}

function listKeys(images: readonly StoredImage[]): readonly string[] {
  return [...new Set(images.filter(isRemovable).flatMap(({ keys }) => keys))];
}

/** A blob is one file, so only unpacked layers give inodes back. */
function withoutBlobs(image: StoredImage): StoredImage {
  return { ...image, parts: new Map([...image.parts].filter(([part]) => !isDigest(part))) };
}
