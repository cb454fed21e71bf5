/** Tells the leader which images this node has, and stores the copies that it orders. */

import { TimeSlices } from "../../../lib/time-slices.ts";
import type { Image } from "../../../model/image.ts";
import type { ImageStore } from "../../../specs/image/image-store.ts";
import { isFromRegistry } from "../../../specs/image/origin.ts";
import { familiarName, type Reference } from "../../../specs/image/reference.ts";
import {
  isNameKey,
  isSourceTag,
  readImageReference,
  readTag,
  sourceRepository,
  toNameKey,
  toSourceTag,
} from "../../../specs/image/retention.ts";
import { listTaggedImages } from "../../../specs/image/tag-meaning.ts";
import type { CopyOrder, SurveyedImage } from "../../image-copies/model/image-copies.ts";
import { fetchImage, type ImageSupply } from "./images.ts";

type Images = Pick<ImageStore, "find">;

export async function surveyStore(
  images: Images,
  references: readonly string[],
): Promise<readonly (SurveyedImage | null)[]> {
  const slices = new TimeSlices();
  const found: (SurveyedImage | null)[] = [];
  for (const reference of references) {
    found.push(describeImage(images, reference));
    if (slices.isExpired()) await slices.next();
  }
  return found;
}

/** The copy gets no tag but those of `shoal-source`, so it never replaces the tag of a user. */
export async function storeCopy(
  supply: ImageSupply,
  { reference: text, imageId, keys, naming, namedAt, holders, kind }: CopyOrder,
  signal: AbortSignal,
): Promise<void> {
  const { images } = supply;
  const reference = readImageReference(text);
  const name = reference === null ? sourceRepository : familiarName(reference);
  const digest = reference?.digest ?? imageId;
  if (images.collection.keep(`${name}@${digest}`) === null)
    await fetchImage(supply, { name, imageId: digest, holders }, signal, kind);
  const image = await images.get(`${name}@${digest}`);
  // A lookup takes the newest image of a key, so a key never moves to an older one.
  const mayHave = (key: string) => {
    const other = images.find(toSourceTag(key));
    return other === null || other.id === image.id || getTime(other) < getTime(image);
  };
  const wanted = keys.filter(mayHave);
  const tag = naming === null ? null : reference && readTag(reference);
  const time = namedAt ?? getTime(image);
  const timedTag = tag === null ? null : chooseTimedTag(images, image, tag, time);
  if (tag !== null && timedTag !== null && timedTag !== tag) {
    wanted.push(toNameKey(tag));
    if (digest !== image.id) wanted.push(toNameKey(tag, digest));
  }
  if (wanted.length > 0) {
    await images.collection.addSourceKeys(image.id, wanted, false);
    // No deployment follows, and a reservation would keep a low disk from freeing the image.
    images.collection.endReservation(image.id);
  }
  if (timedTag !== null) await images.collection.setTagTime(image.id, timedTag, time);
}

/** Returns the tag that records that the image was named at `time`, or null if this node knows a later naming. */
function chooseTimedTag(images: Images, image: Image, tag: string, time: number): string | null {
  const [last] = listTaggedImages(images, tag);
  if (last !== undefined && last.namedAt >= time) return null;
  return image.tags.includes(tag) ? tag : toSourceTag(toNameKey(tag));
}

function describeImage(images: Images, text: string): SurveyedImage | null {
  const reference = readImageReference(text);
  const image = findImage(images, text, reference);
  if (image === null) return null;
  const tag = reference && readTag(reference);
  const named = (tag === null ? [] : listTaggedImages(images, tag)).find(
    (one) => one.image.id === image.id,
  );
  const isTagged = tag !== null && image.tags.includes(tag);
  // No registry resolves an image ID.
  const isById = reference === null || reference.digest === image.id;
  const isByCopiedName = reference?.digest === null && !isTagged;
  return {
    id: image.id,
    createdAt: getTime(image),
    isOwn: isById || isByCopiedName || !isFromRegistry(image, reference),
    keys: image.tags
      .filter(isSourceTag)
      .map((one) => one.slice(toSourceTag("").length))
      .filter((key) => !isNameKey(key)),
    naming: isTagged ? "tag" : named === undefined ? null : "copy",
    ...(named !== undefined && { namedAt: named.namedAt }),
  };
}

/** Finds the image that a task would get. */
function findImage(images: Images, text: string, reference: Reference | null): Image | null {
  if (reference === null)
    return /^(?:sha256:)?[0-9a-f]{12,64}$/.test(text) ? images.find(text) : null;
  const tag = readTag(reference);
  if (reference.digest !== null || tag === null) return images.find(text);
  return listTaggedImages(images, tag)[0]?.image ?? null;
}

function getTime({ createdAt }: Image): number {
  return createdAt ?? 0;
}
