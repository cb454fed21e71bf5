/** Decides which image a tag means in the swarm: the one that got the tag last, on any manager. */
import type { Image } from "../../model/image.ts";
import { toNameKey, toSourceTag } from "./retention.ts";

export interface TaggedImage {
  readonly image: Image;
  readonly namedAt: number;
  /** True if the image has the tag only on another node. */
  readonly isCopy: boolean;
}

/** An image whose tag has no recorded time counts as named when it was created. */
export function getNamedAt(image: {
  readonly namedAt?: number | undefined;
  readonly createdAt: number | null;
}): number {
  return image.namedAt ?? image.createdAt ?? 0;
}

export function getTagTime({ tagTimes, createdAt }: Image, tag: string): number {
  return getNamedAt({ namedAt: tagTimes?.[tag], createdAt });
}

/** Returns the node's image with the tag and its copy with that name, the one that was named last first. */
export function listTaggedImages(
  images: { find(reference: string): Image | null },
  tag: string,
): readonly TaggedImage[] {
  const found = [tag, toSourceTag(toNameKey(tag))].flatMap((name) => {
    const image = images.find(name);
    return image === null ? [] : { image, namedAt: getTagTime(image, name), isCopy: name !== tag };
  });
  return found.sort((a, b) => b.namedAt - a.namedAt);
}
