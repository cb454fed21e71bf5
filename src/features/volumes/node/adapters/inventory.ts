/** Describes this node's volumes for the managers. */

import { anonymousLabel, type Volume } from "../../../../model/volume.ts";
import { hasManagedLabel } from "../../../../model/volume-declarations.ts";
import { listedVolumesMax, type VolumeUse } from "../../model/node-volumes.ts";
import { getVolumeOwner } from "../../model/volume-owner.ts";
import type { VolumeInventory } from "../volume-host.ts";
import { isPlainDirectory } from "./volume-directory.ts";

export function isListed({ labels }: Volume): boolean {
  return !Object.hasOwn(labels, anonymousLabel) || hasManagedLabel(labels);
}

/** `uses` has the names of the volumes as its keys. */
export function describeVolumes(
  all: readonly Volume[],
  uses: ReadonlyMap<string, VolumeUse> = new Map(),
): Omit<VolumeInventory, "hasCopies"> {
  const listed = all.filter(isListed);
  const volumes = listed
    .slice(0, listedVolumesMax)
    .map((volume) => ({
      name: volume.name,
      stack: getVolumeOwner(volume) ?? "",
      ...uses.get(volume.name),
    }))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  const unregistered = listed
    .filter((volume) => volume.copyId === undefined && isPlainDirectory(volume))
    .filter(({ labels }) => hasManagedLabel(labels))
    .map((volume) => {
      const { name, labels, keptFrom } = volume;
      return { name, labels, keptFrom, stack: getVolumeOwner(volume) };
    });
  return { unregistered, list: { volumes, isTruncated: listed.length > listedVolumesMax } };
}
