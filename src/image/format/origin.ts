/** Tells images that a registry has from images that were only built or loaded in the swarm. */
import type { Image } from "../../model/image.ts";
import { familiarName, type Reference } from "./reference.ts";

/** True if the image was pulled from or pushed to the repository that `reference` names. */
export function isFromRegistry(
  { digests, localDigests = [] }: Pick<Image, "digests" | "localDigests">,
  reference: Reference,
): boolean {
  const prefix = `${familiarName(reference)}@`;
  return digests.some((name) => name.startsWith(prefix) && !localDigests.includes(name));
}
