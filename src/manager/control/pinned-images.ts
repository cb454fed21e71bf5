/**
 * Resolves an image tag from the digests that services have pinned. This is the fallback when no
 * registry can resolve the tag.
 */
import type { Service } from "../../model/service.ts";
import { listStepImages } from "../../model/service-images.ts";
import type { View } from "../../store/types.ts";
import { isAvailable } from "../common/image-shortages.ts";

export interface PinnedImage {
  readonly digest: string;
  readonly platforms: readonly { readonly os: string; readonly architecture: string }[];
  /** Set if other services or steps pin the tag to another digest. */
  readonly isAmbiguous?: true;
  /** Maps each digest that pins the tag to the ID of its image, if the swarm has that image itself. */
  readonly imageIds?: ReadonlyMap<string, string>;
}

/**
 * Returns the digest of `name:tag` in the most recently updated service, or null if no service or
 * release step pins it.
 */
export function pinnedImage(view: View, name: string): PinnedImage | null {
  const prefix = `${name}@`;
  let newest: { readonly service: Service; readonly image: string } | null = null;
  const pins = new Set<string>();
  for (const service of view.table("services").all()) {
    for (const image of [service.spec.task.container.image, ...listStepImages(service.spec)]) {
      if (!image.startsWith(prefix)) continue;
      pins.add(image);
      if (newest === null || service.specVersion > newest.service.specVersion) {
        newest = { service, image };
      }
    }
  }
  if (newest === null) return null;
  const { container, placement } = newest.service.spec.task;
  // A service records only the platforms of its own image.
  const platforms = newest.image === container.image ? (placement?.platforms ?? []) : [];
  const digest = newest.image.slice(prefix.length);
  const imageIds = new Map<string, string>();
  for (const pin of [...pins].sort()) {
    const row = view.table("imageCopies").get(pin);
    if (row && isAvailable(view, row)) imageIds.set(pin.slice(prefix.length), row.imageId);
  }
  return {
    digest,
    platforms,
    ...(pins.size > 1 && { isAmbiguous: true }),
    ...(imageIds.size > 0 && { imageIds }),
  };
}
