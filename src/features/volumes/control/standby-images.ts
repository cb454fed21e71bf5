/** Decides which images a standby copy needs, and describes those that its node lacks. */
import { nodeName } from "../../../manager/common/lookup.ts";
import { listImagePulls } from "../../../model/image-mounts.ts";
import type { Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import type { StandbyImages } from "../../../wire/volumes.ts";
import { findImageError, type ManagedVolume } from "../model/managed-volume.ts";
import { serviceVolumes } from "./lookup.ts";

/** Returns a function that finds the images for a volume's name. It reads the services only once. */
export function createImageLookup(view: View): (name: string) => StandbyImages {
  let servicesByVolume: ReadonlyMap<string, readonly Service[]> | undefined;
  return (name) => {
    servicesByVolume ??= groupServices(view);
    const services = servicesByVolume.get(name) ?? [];
    const pulls = services.flatMap(({ spec }) => listImagePulls(spec.task.container));
    const versions = services.map(({ id, specVersion }) => `${id}/${specVersion}`);
    // A fetch that has failed is repeated as soon as a manager can serve the image.
    const served = pulls.flatMap(({ image }) => findServedImageId(view, image) ?? []);
    return { pulls, version: [...versions, ...served].join() };
  };
}

function findServedImageId(view: View, image: string): string | null {
  const row = view.table("imageCopies").get(image);
  const isManager = (id: string) => view.table("nodes").get(id)?.manager != null;
  return row?.nodeIds.some(isManager) ? row.imageId : null;
}

export function imageNotice(volume: ManagedVolume, view: View): string | null {
  const failed = findImageError(volume);
  if (failed === undefined) return null;
  return `the tasks of volume ${volume.name} could not start on its standby copy, because ${nodeName(view, failed.nodeId)} lacks an image: ${failed.error}`;
}

/** Returns the warning of a promotion about an image that the copy's node does not have. */
export function describeMissingImage(
  volume: ManagedVolume,
  nodeId: string,
  image: string,
  view: View,
): string {
  const failed = findImageError(volume);
  const cause = failed?.nodeId === nodeId ? ` (${failed.error})` : "";
  return (
    `${nodeName(view, nodeId)} does not have the image ${image}${cause}; ` +
    "the tasks cannot start unless a registry or another node has it, or you load or build it again"
  );
}

function groupServices(view: View): ReadonlyMap<string, readonly Service[]> {
  const groups = new Map<string, Service[]>();
  for (const service of view.table("services").by("mounts-volumes", "yes")) {
    for (const { name } of serviceVolumes(service, view)) {
      if (groups.get(name)?.push(service) === undefined) groups.set(name, [service]);
    }
  }
  return groups;
}
