/** Creates the row for a volume that a node announces: one that a user has created there, or a kept copy. */

import type { InstantMs } from "../../../lib/clock.ts";
import { ShoalError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { awaitsDeletion } from "../../../manager/common/expiring-stacks.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Labels } from "../../../model/stored.ts";
import type { KeptFrom } from "../../../model/volume.ts";
import { isVolumeName } from "../../../model/volume.ts";
import { hasManagedLabel, validateManagedVolume } from "../../../model/volume-declarations.ts";
import { insertRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import type { UnregisteredVolume } from "../../../wire/volumes.ts";
import { getStack } from "../../access/model/user.ts";
import { newManagedVolume } from "../model/managed-volume.ts";
import { managedVolumesMax } from "./limits.ts";
import { getVolumeStack } from "./lookup.ts";
import { isStackName } from "./node-lists.ts";

/** The maximum size of the labels of a volume that a node announces, as JSON. */
const labelBytesMax = 16 * 1024;

/** The fields of the announcement are not trusted, because any worker can send one. */
export function registerVolume(
  announced: UnregisteredVolume,
  nodeId: string,
  view: View,
  random: Random,
): Action | null {
  const { name, labels } = announced;
  if (!areManagedLabels(labels) || findVolume(view, name) !== undefined) return null;
  if (awaitsDeletion(view, nodeId, name)) return null;
  if (view.table("volumes").size >= managedVolumesMax) return null;
  if (!managersHaveLevel(view, featureLevels.storage)) return null;
  const location = { state: "adopting", nodeId, nodeName: nodeName(view, nodeId) } as const;
  const keptFrom = toKeptFrom(announced.keptFrom);
  const origin = keptFrom && findVolume(view, keptFrom.name);
  // The name of a kept copy says nothing about its owner.
  const inherited = keptFrom && ((origin && getVolumeStack(view, origin)) ?? "");
  const stack = isStackName(announced.stack)
    ? announced.stack
    : (inherited ?? getStack(labels) ?? "");
  const fields = { id: random.id(), name, labels, copyId: random.id(), keptFrom, stack };
  return insertRow("volumes", newManagedVolume({ ...fields, ...location }));
}

function toKeptFrom(reported: KeptFrom | undefined): KeptFrom | undefined {
  const { name, at } = reported ?? {};
  if (typeof name !== "string" || !isVolumeName(name) || typeof at !== "number") return undefined;
  return Number.isNaN(new Date(at).getTime())
    ? undefined
    : { name, at: at as InstantMs, ...(reported?.isSpare === true && { isSpare: true }) };
}

function areManagedLabels(labels: unknown): labels is Labels {
  if (typeof labels !== "object" || labels === null) return false;
  if (!Object.values(labels).every((value) => typeof value === "string")) return false;
  if (JSON.stringify(labels).length > labelBytesMax) return false;
  try {
    validateManagedVolume(labels as Labels, "local", {});
  } catch (error) {
    if (error instanceof ShoalError) return false;
    throw error;
  }
  return hasManagedLabel(labels as Labels);
}
