/** Implements `docker history`: the steps that created an image, and the size that each added. */
import type { Image, ImageStep } from "../../model/image.ts";

/**
 * Returns the steps, newest first. `layerBytes` starts with the lowest layer. `lineage` is the
 * image followed by its local ancestors, one per step.
 */
export function computeHistory(
  image: Image,
  layerBytes: readonly number[],
  lineage: readonly Image[],
): readonly ImageStep[] {
  const sizes = layerBytes.values();
  const steps = image.history.map((step) => ({
    ...step,
    sizeBytes: step.emptyLayer ? 0 : (sizes.next().value ?? 0),
  }));
  return steps.reverse().map(({ createdAt, createdBy, comment, sizeBytes }, index) => ({
    id: lineage[index]?.id ?? null,
    tags: lineage[index]?.tags ?? [],
    createdAt,
    createdBy,
    comment,
    sizeBytes,
  }));
}
