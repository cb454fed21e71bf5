/** Puts the images that the swarm has made or chosen into the specs of a project. */
import { createHash } from "node:crypto";
import { shoalLabels } from "../../../model/labels.ts";
import type { MountJson, ServiceSpecJson } from "../../../specs/engine-types.ts";
import type { ProvidedImage } from "../../builds/model/source.ts";
import { getImage } from "../files/deploy/deploy-plan.ts";
import { withStepImages } from "../files/deploy/step-images.ts";

export type Pin = Pick<ProvidedImage, "platforms"> & { readonly reference: string };

/** The container label with which Compose notices that a container must be recreated. */
const configHashLabel = "com.docker.compose.config-hash";

/** `find` returns the image that replaces a name, if there is one. */
export function withPins(
  spec: ServiceSpecJson,
  find: (image: string) => Pin | undefined,
): ServiceSpecJson {
  const replace = (image: string) => find(image)?.reference ?? image;
  const { ContainerSpec: container, Placement: placement, ...template } = spec.TaskTemplate;
  const platforms = (find(getImage(spec))?.platforms ?? []).map(({ os, architecture }) => ({
    Architecture: architecture,
    OS: os,
  }));
  return {
    ...withStepImages(spec, replace),
    TaskTemplate: {
      ...template,
      ContainerSpec: {
        ...container,
        Image: replace(getImage(spec)),
        ...(container?.Mounts && {
          Mounts: container.Mounts.map((mount) => pinMount(mount, replace)),
        }),
      },
      Placement: { ...(platforms.length > 0 && { Platforms: platforms }), ...placement },
    },
  };
}

function pinMount(mount: MountJson, replace: (image: string) => string): MountJson {
  if (mount.Type === "image") return { ...mount, Source: replace(mount.Source ?? "") };
  const { key } = shoalLabels.volumeFiles;
  const labels = mount.VolumeOptions?.Labels;
  if (labels?.[key] === undefined) return mount;
  return {
    ...mount,
    VolumeOptions: { ...mount.VolumeOptions, Labels: { ...labels, [key]: replace(labels[key]) } },
  };
}

/** Makes the tasks of a service change with those of its dependencies that have `restart: true`. */
export function withDependencyHashes(
  specs: readonly ServiceSpecJson[],
  restartsWith: ReadonlyMap<string, readonly string[]>,
): readonly ServiceSpecJson[] {
  const containers = new Map(
    specs.map(({ Name, TaskTemplate }) => [Name, TaskTemplate.ContainerSpec]),
  );
  // The first deployment of a secret or config does not know its ID.
  const omitIds = (key: string, value: unknown) =>
    /^(Secret|Config)ID$/.test(key) ? undefined : value;
  return specs.map((spec) => {
    const names = restartsWith.get(spec.Name ?? "") ?? [];
    if (names.length === 0) return spec;
    const text = JSON.stringify(
      names.toSorted().map((name) => containers.get(name)),
      omitIds,
    );
    const container = spec.TaskTemplate.ContainerSpec;
    const Labels = {
      ...container?.Labels,
      [configHashLabel]: createHash("sha256").update(text).digest("hex"),
    };
    return {
      ...spec,
      TaskTemplate: { ...spec.TaskTemplate, ContainerSpec: { ...container, Labels } },
    };
  });
}
