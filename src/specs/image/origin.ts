/**
 * Distinguishes images that exist in a registry from images that were only built or loaded in the
 * swarm.
 */
import type { Image } from "../../model/image.ts";
import { familiarName, type Reference } from "./reference.ts";

/** Returns true if the image was pulled from or pushed to the repository of `reference`. */
export function isFromRegistry(
  { digests, localDigests = [] }: Pick<Image, "digests" | "localDigests">,
  reference: Reference,
): boolean {
  const prefix = `${familiarName(reference)}@`;
  return digests.some((name) => name.startsWith(prefix) && !localDigests.includes(name));
}
