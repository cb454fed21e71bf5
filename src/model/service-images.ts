/** Lists the images that a version of a service needs. */
import { listImages } from "./image-mounts.ts";
import { readLabel, shoalLabels } from "./labels.ts";
import type { ServiceSpec } from "./service.ts";

/** Returns the service's own image, followed by those of its mounts and its release steps. */
export function listServiceImages(spec: ServiceSpec): readonly string[] {
  return [...new Set([...listImages(spec.task.container), ...listStepImages(spec)])];
}

export function listStepImages({ labels }: ServiceSpec): readonly string[] {
  return (readLabel(shoalLabels.preStart, labels) ?? []).flatMap(({ image }) => image ?? []);
}
