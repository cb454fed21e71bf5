/** Stores and reads the lists of volumes that the nodes report. */

import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { type Controller, noChange } from "../../../manager/common/controller.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import { isVolumeName } from "../../../model/volume.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";
import {
  type ListedVolume,
  listedContainersMax,
  listedVolumesMax,
  type VolumeList,
} from "../model/node-volumes.ts";

/** The maximum length of a stack's name in a report. */
const stackLengthMax = 255;

/** Removes the list of a node that was removed. The controller's keys are node IDs. */
export const nodeListController: Controller = {
  name: "node-volumes",
  keysForChange: ({ table, before, after }) =>
    table === "nodes" && before !== null && after === null ? [before.id] : [],
  keysAtStart: (view) => [...view.table("nodeVolumes").all()].map(({ id }) => id),
  reconcile(key, view) {
    const row = view.table("nodeVolumes").get(key);
    if (row === undefined || view.table("nodes").get(key) !== undefined) return noChange;
    return { groups: [[removeRow("nodeVolumes", row)]], requeueAt: null };
  },
};

/** The fields of the list are not trusted, because any worker can send one. */
export function storeVolumeList(reported: VolumeList, nodeId: string, view: View): Action | null {
  if (!managersHaveLevel(view, featureLevels.dataSafety)) return null;
  if (view.table("nodes").get(nodeId) === undefined || !Array.isArray(reported.volumes))
    return null;
  const valid = reported.volumes.slice(0, listedVolumesMax).filter(isListedVolume);
  const volumes = [...new Map(valid.map((one) => [one.name, toListedVolume(one)])).values()];
  const list = { volumes, isTruncated: reported.isTruncated === true };
  const row = view.table("nodeVolumes").get(nodeId);
  if (row === undefined) {
    return volumes.length === 0 ? null : insertRow("nodeVolumes", { id: nodeId, ...list });
  }
  if (volumes.length === 0 && !list.isTruncated) return removeRow("nodeVolumes", row);
  const isSame = row.isTruncated === list.isTruncated && isDeepEqual(row.volumes, volumes);
  return isSame ? null : updateRow("nodeVolumes", row, list);
}

/** Returns the nodes that have listed a volume of this name, with the stack that owns it there. */
export function findListedCopies(
  view: View,
  name: string,
): readonly { readonly nodeId: string; readonly stack: string }[] {
  return [...view.table("nodeVolumes").by("name", name)].map(({ id, volumes }) => ({
    nodeId: id,
    stack: volumes.find((volume) => volume.name === name)?.stack ?? "",
  }));
}

/**
 * Returns the nodes that are down, and may have the data of a volume that is being located. After a
 * recovery, the lists are as old as the volume's row, so every node may have it. The recorded
 * node is the most likely one, and comes first.
 */
export function findSilentNodes({ name, nodeId }: ManagedVolume, view: View): readonly Node[] {
  const silent = [...view.table("nodes").all()].filter(({ id, state, silence }) => {
    if (state !== "down" || silence?.hasLeft === true) return false;
    const list = view.table("nodeVolumes").get(id);
    return nodeId !== null || list?.isTruncated || list?.volumes.some((one) => one.name === name);
  });
  return silent.sort((a, b) => Number(b.id === nodeId) - Number(a.id === nodeId));
}

export function isStackName(value: unknown): value is string {
  return typeof value === "string" && value.length <= stackLengthMax;
}

function isListedVolume(value: Partial<ListedVolume> | null): boolean {
  return typeof value?.name === "string" && isVolumeName(value.name) && isStackName(value.stack);
}

/** Keeps only the known fields that are valid. */
function toListedVolume({ name, stack, database, containers }: ListedVolume): ListedVolume {
  const writers = (Array.isArray(containers) ? containers : [])
    .slice(0, listedContainersMax)
    .filter((one) => isStackName(one?.name) && isStackName(one.project))
    .map((one) => ({ name: one.name, project: one.project }));
  return {
    name,
    stack,
    ...(isStackName(database) && { database }),
    ...(writers.length > 0 && { containers: writers }),
  };
}
