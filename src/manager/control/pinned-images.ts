/**
 * Resolves an image tag from the digests that services have pinned. This is the fallback when no
 * registry can resolve the tag.
 */
import type { Service } from "../../model/service.ts";
import type { View } from "../../store/types.ts";

export interface PinnedImage {
  readonly digest: string;
  readonly platforms: readonly { readonly os: string; readonly architecture: string }[];
}

/**
 * Returns the digest of `name:tag` in the most recently updated service, or null if no service pins
 * it.
 */
export function pinnedImage(view: View, name: string): PinnedImage | null {
  const prefix = `${name}@`;
  let newest: Service | null = null;
  for (const service of view.table("services").all()) {
    if (!service.spec.task.container.image.startsWith(prefix)) continue;
    if (newest === null || service.specVersion > newest.specVersion) newest = service;
  }
  if (newest === null) return null;
  const { container, placement } = newest.spec.task;
  return { digest: container.image.slice(prefix.length), platforms: placement?.platforms ?? [] };
}
