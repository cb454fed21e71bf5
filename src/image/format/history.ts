/** `docker history`: the steps that made an image, with what each added. */
import type { Image, ImageStep } from "../../model/image.ts";

/** Newest first. `layerBytes`: lowest first. `made`: the image, then those it was made from on this node, one a step. */
export function historyOf(
  image: Image,
  layerBytes: readonly number[],
  made: readonly Image[],
): readonly ImageStep[] {
  const sizes = layerBytes.values();
  const steps = image.history.map((step) => ({
    ...step,
    sizeBytes: step.emptyLayer ? 0 : (sizes.next().value ?? 0),
  }));
  return steps.reverse().map(({ createdAt, createdBy, comment, sizeBytes }, at) => ({
    id: made[at]?.id ?? null,
    tags: made[at]?.tags ?? [],
    createdAt,
    createdBy,
    comment,
    sizeBytes,
  }));
}
