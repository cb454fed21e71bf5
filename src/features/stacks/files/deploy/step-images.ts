/**
 * Reads and replaces the images in a service's label `shoal.pre_start`. The dashboard's page loads
 * this file directly, so it imports only types.
 */
import type { ServiceSpecJson } from "../../../../specs/engine-types.ts";

type Step = { readonly image?: unknown } | null;

const spellings = ["shoal.pre_start", "shoal.pre-start"];

/** Returns the images that the release steps name. */
export function getStepImages(spec: ServiceSpecJson): string[] {
  return readSteps(spec).steps.flatMap((step) =>
    typeof step?.image === "string" ? step.image : [],
  );
}

/** Returns the spec with other images for its steps. The label's text stays if no image changes. */
export function withStepImages(
  spec: ServiceSpecJson,
  replace: (image: string) => string,
): ServiceSpecJson {
  if (getStepImages(spec).every((image) => replace(image) === image)) return spec;
  const { key, steps } = readSteps(spec);
  const replaced = steps.map((step) =>
    typeof step?.image === "string" ? { ...step, image: replace(step.image) } : step,
  );
  return { ...spec, Labels: { ...spec.Labels, [key]: JSON.stringify(replaced) } };
}

/** Returns true unless the reference contains a digest or is an image ID. */
export function isTag(image: string): boolean {
  return !/@|^((sha256:)?[0-9a-f]{64})?$/.test(image);
}

/** An invalid label has no steps here. The manager refuses it with the reason. */
function readSteps({ Labels }: ServiceSpecJson): { key: string; steps: readonly Step[] } {
  const key = spellings.find((spelling) => Labels?.[spelling] !== undefined) ?? "";
  try {
    const steps: unknown = JSON.parse(Labels?.[key] ?? "[]");
    return { key, steps: Array.isArray(steps) ? steps : [] };
  } catch {
    return { key, steps: [] };
  }
}
