/**
 * Matches the image references in service specs with the images of a node that no registry has. A
 * key is the part of a reference that selects an image: `name:tag` in short form, or a digest.
 */

import { ShoalError } from "../../lib/errors.ts";
import { sha256 } from "../../lib/sha256.ts";
import type { Image } from "../../model/image.ts";
import { isFromRegistry } from "./origin.ts";
import { familiarReference, parseReference, type Reference, withDefaultTag } from "./reference.ts";

type ImageNames = Pick<Image, "id" | "tags" | "digests" | "localDigests">;

/** The repository whose tags record which source an image was made from. */
export const sourceRepository = "shoal-source";

export function toSourceTag(key: string): string {
  return `${sourceRepository}:${key}`;
}

export function isSourceTag(name: string): boolean {
  return name.startsWith(toSourceTag(""));
}

/**
 * Returns the key under which a copy of an image records a tag that the image has on another node.
 * A tag of its own would hide a later change of the original. With `digest`, the key records that
 * the tag was pinned to that manifest instead of the image's ID.
 */
export function toNameKey(tag: string, digest?: string): string {
  return `name-${sha256(digest === undefined ? tag : `${tag}@${digest}`)}`;
}

export function isNameKey(key: string): boolean {
  return key.startsWith("name-");
}

/** Returns null for an image ID, and for an invalid reference. A short ID such as `db` is a name. */
export function readImageReference(text: string): Reference | null {
  if (/^(?:sha256:[0-9a-f]+|[0-9a-f]{12,64})$/.test(text)) return null;
  try {
    return parseReference(text);
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return null;
  }
}

/** Returns `name:tag` in short form, or null for a reference that has only a digest. */
export function readTag(reference: Reference): string | null {
  const { tag } = withDefaultTag(reference);
  return tag === null ? null : familiarReference({ ...reference, tag, digest: null });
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
  if (key === null) return ids;
  const names = key.startsWith("sha256:") ? [key] : [key, toSourceTag(toNameKey(key))];
  return [...names.filter((name) => keys.has(name)), ...ids];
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
