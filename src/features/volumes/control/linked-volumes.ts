/** Finds the managed volumes that must be on one node, because services mount them together. */
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { localVolumes } from "../../../model/task-volumes.ts";
import type { View } from "../../../store/types.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";

export type LinkLookup = (volumes: readonly ManagedVolume[]) => readonly ManagedVolume[];

/**
 * Returns a function that adds the linked volumes to its argument. Services count even if they have
 * no task yet. A volume of one slot links nothing, because its name is a template.
 */
export function createLinkLookup(view: View): LinkLookup {
  let groupsByVolume: ReadonlyMap<ManagedVolume, readonly (readonly ManagedVolume[])[]> | undefined;
  return (volumes) => {
    groupsByVolume ??= groupVolumes(view);
    const linked = new Set(volumes);
    for (const volume of linked) {
      for (const other of groupsByVolume.get(volume)?.flat() ?? []) linked.add(other);
    }
    return [...linked];
  };
}

function groupVolumes(view: View): ReadonlyMap<ManagedVolume, (readonly ManagedVolume[])[]> {
  const groups = new Map<ManagedVolume, (readonly ManagedVolume[])[]>();
  for (const { spec } of view.table("services").by("mounts-volumes", "yes")) {
    if (spec.mode.kind === "global" || spec.mode.kind === "global-job") continue;
    const group = localVolumes(spec.task.container).flatMap((name) => findVolume(view, name) ?? []);
    for (const volume of group) {
      if (groups.get(volume)?.push(group) === undefined) groups.set(volume, [group]);
    }
  }
  return groups;
}
