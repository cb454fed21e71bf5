/**
 * Matches the image references in service specs with the images of a node that no registry has. A
 * key is the part of a reference that selects an image: `name:tag` in short form, or a digest.
 */
import { ShoalError } from "../../lib/errors.ts";
import type { Image } from "../../model/image.ts";
import { isFromRegistry } from "./origin.ts";
import { familiarReference, parseReference, withDefaultTag } from "./reference.ts";

type ImageNames = Pick<Image, "id" | "tags" | "digests" | "localDigests">;

/** The repository whose tags record which source an image was made from. */
export const sourceRepository = "shoal-source";

export function toSourceTag(key: string): string {
  return `${sourceRepository}:${key}`;
}

export function isSourceTag(name: string): boolean {
  return name.startsWith(toSourceTag(""));
}

/** Returns the keys of an image that a registry cannot resolve. No registry resolves an image ID. */
export function listLocalKeys(image: ImageNames): readonly string[] {
  return [
    image.id,
    ...image.tags.filter((tag) => !isFromRegistry(image, parseReference(tag))),
    ...(image.localDigests ?? []).map((name) => name.slice(name.indexOf("@") + 1)),
  ];
}

/** Returns true if the image came from a registry, and has no name that only this swarm knows. */
export function isOnlyPulled(image: ImageNames): boolean {
  return image.digests.length > 0 && listLocalKeys(image).every((key) => key === image.id);
}

/** Returns true if the reference is a full or abbreviated image ID without a repository name. */
export function isImageId(reference: string): boolean {
  return /^(?:sha256:)?[0-9a-f]+$/.test(reference);
}

/** Returns the keys that a reference selects. An abbreviated ID such as `cafe` is also a name. */
export function matchKeys(reference: string, keys: ReadonlySet<string>): readonly string[] {
  const idPrefix = isImageId(reference) ? `sha256:${reference.replace("sha256:", "")}` : null;
  const ids = idPrefix === null ? [] : [...keys].filter((key) => key.startsWith(idPrefix));
  const key = toKey(reference);
  return key !== null && keys.has(key) ? [key, ...ids] : ids;
}

function toKey(reference: string): string | null {
  try {
    const parsed = parseReference(reference);
    return parsed.digest ?? familiarReference(withDefaultTag(parsed));
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return null;
  }
}

/** Returns whether the text could select an image by a prefix of its ID that is short enough to guess. */
export function isShortImageId(reference: string): boolean {
  return /^(?:sha256:)?[0-9a-f]{1,11}$/.test(reference);
}
