/**
 * Distinguishes images that exist in a registry from images that were only built or loaded in the
 * swarm.
 */
import type { Image } from "../../model/image.ts";
import type { Platform } from "../../model/registry.ts";
import { familiarName, type Reference } from "./reference.ts";

/** Returns true if the image was pulled from or pushed to the repository of `reference`. */
export function isFromRegistry(
  { digests, localDigests = [] }: Pick<Image, "digests" | "localDigests">,
  reference: Reference,
): boolean {
  const prefix = `${familiarName(reference)}@`;
  return digests.some((name) => name.startsWith(prefix) && !localDigests.includes(name));
}

/** An image without a manifest digest is pinned by its ID, which every node that has the image knows. */
export function getPin(
  image: Image,
  reference: Reference,
): { readonly digest: string; readonly platform: Platform } {
  const prefix = `${familiarName(reference)}@`;
  const manifestDigest = image.digests
    .find((name) => name.startsWith(prefix))
    ?.slice(prefix.length);
  const { os, architecture, variant } = image;
  return {
    digest: reference.digest ?? manifestDigest ?? image.id,
    platform: { os: os || "linux", architecture, variant },
  };
}

/** Returns true for a name like `shop_web`. No official image on Docker Hub has an underscore. */
export function isSwarmOnlyName(reference: Reference): boolean {
  return reference.domain === "docker.io" && /^[^/]*_[^/]*$/.test(familiarName(reference));
}
