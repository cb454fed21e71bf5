/**
 * Decides what a failed lookup means for a service: if it already pins the tag, it keeps that digest.
 * The dashboard's page loads this file directly, so it imports only types and the files beside it.
 */
import type { ServiceSpecJson } from "../../../../specs/engine-types.ts";
import { getStepImages, isTag, withStepImages } from "./step-images.ts";

/** The reason for each image whose digest could not be looked up. */
export type FailedLookups = ReadonlyMap<string, string>;

/** Returns the reference among `stored` that pins the name and tag of `image` to a digest. */
export function findPin(image: string, stored: readonly string[]): string | undefined {
  if (!isTag(image)) return undefined;
  const tag = toShortTag(image);
  return stored.find((one) => {
    const [name = "", digest] = one.split("@");
    return digest !== undefined && hasTag(name) && toShortTag(name) === tag;
  });
}

/** Returns `spec` with the digests and the platforms that `stored` has for the failed lookups. */
export function keepPins(
  spec: ServiceSpecJson,
  stored: ServiceSpecJson | undefined,
  failures: FailedLookups,
): ServiceSpecJson {
  if (stored === undefined) return spec;
  const keep = (image: string, candidates: readonly string[]) =>
    (failures.has(image) ? findPin(image, candidates) : undefined) ?? image;
  const [storedImage, storedSteps] = [getImage(stored), getStepImages(stored)];
  const withSteps = withStepImages(spec, (image) => keep(image, [...storedSteps, storedImage]));
  const Image = keep(getImage(spec), [storedImage]);
  if (Image === getImage(spec)) return withSteps;
  const { ContainerSpec: container, Placement: placement } = spec.TaskTemplate;
  const Platforms = stored.TaskTemplate.Placement?.Platforms ?? [];
  return {
    ...withSteps,
    TaskTemplate: {
      ...spec.TaskTemplate,
      ContainerSpec: { ...container, Image },
      ...(Platforms.length > 0 && { Placement: { Platforms, ...placement } }),
    },
  };
}

/** Returns the warnings for the specs that `keepPins` has returned. */
export function describeFailedLookups(
  specs: readonly ServiceSpecJson[],
  failures: FailedLookups,
): readonly string[] {
  if (failures.size === 0) return [];
  const services = specs.map((spec) => ({
    name: spec.Name ?? "",
    images: [getImage(spec), ...getStepImages(spec)],
  }));
  return [...failures].flatMap(([image, reason]) => {
    const keepers = services.filter(({ images }) => findPin(image, images) !== undefined);
    const names = keepers.map(({ name }) => name);
    const unpinned = `image ${image} could not be accessed on a registry to record its digest, so nodes may run different versions of it. ${reason}`;
    return [
      ...(names.length > 0 ? [describeKeptPin(image, names, reason)] : []),
      ...(services.some(({ images }) => images.includes(image)) ? [unpinned] : []),
    ];
  });
}

export function describeKeptPin(
  image: string,
  services: readonly string[],
  reason: string,
): string {
  const outcome =
    services.length === 1
      ? `service ${services[0]} keeps its current digest`
      : `services ${services.join(", ")} keep their current digests`;
  return `image ${image} could not be looked up in its registry, so ${outcome}, which may be outdated: ${reason}`;
}

function getImage(spec: ServiceSpecJson): string {
  return spec.TaskTemplate.ContainerSpec?.Image ?? "";
}

function hasTag(name: string): boolean {
  return name.lastIndexOf(":") > name.lastIndexOf("/");
}

function toShortTag(name: string): string {
  const short = name.replace(/^((index\.)?docker\.io\/)?(library\/)?/, "");
  return hasTag(short) ? short : `${short}:latest`;
}
