/** Decides which stack owns the data of a volume, and whether a user's mount may use it. */

import { projectLabel } from "../../../model/image.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";
import type { Mount } from "../../../model/task.ts";
import type { Volume } from "../../../model/volume.ts";
import { getStack } from "../../access/model/user.ts";

/** Returns the stack that is recorded with a node's volume, if any. */
export function getVolumeOwner({
  stack,
  labels,
}: Pick<Volume, "stack" | "labels">): string | undefined {
  // The volumes of the Compose project `shop_eu` have names that look like those of the stack `shop`.
  const project = labels[projectLabel];
  // A volume that a user's mount has created has the mount's stacks, with the one in its name last.
  const creator = readLabel(shoalLabels.volumeStacks, labels)?.split(",").at(-1);
  return (stack ?? getStack(labels) ?? (project?.includes("_") ? project : creator)) || undefined;
}

/**
 * Returns the mount with the stacks whose data it may use, or without a restriction if `stacks` is
 * null. The list is part of the task spec, so it stays with the mount through scaling and rollbacks.
 */
export function withAllowedStacks(mount: Mount, stacks: readonly string[] | null): Mount {
  const { key } = shoalLabels.volumeStacks;
  if (stacks === null && mount.volume?.labels[key] === undefined) return mount;
  const volume = mount.volume ?? { noCopy: false, subpath: "", labels: {}, driver: null };
  const { [key]: _previous, ...labels } = volume.labels;
  const allowed = stacks === null ? {} : { [key]: [...new Set(stacks)].join(",") };
  return { ...mount, volume: { ...volume, labels: { ...labels, ...allowed } } };
}

export function isRestrictedMount(mountLabels: Labels): boolean {
  return readLabel(shoalLabels.volumeStacks, mountLabels) !== null;
}

/** Returns the reason why a mount with these labels may not use the volume, or null. */
export function findOwnerConflict(
  mountLabels: Labels,
  volume: Pick<Volume, "name" | "stack" | "labels">,
): string | null {
  const allowed = readLabel(shoalLabels.volumeStacks, mountLabels)?.split(",");
  const owner = volume.stack ?? getVolumeOwner(volume);
  if (allowed === undefined || owner === undefined || allowed.includes(owner)) return null;
  return `volume ${volume.name} has the data of another stack; use another name, or ask an admin to share the volume`;
}

/** Returns the reason why a stack with this lifetime may not write to the volume, or null. */
export function findLifetimeConflict(
  lifetimeId: string | undefined,
  volume: Pick<Volume, "name" | "lifetimeId">,
): string | null {
  if (lifetimeId === undefined || lifetimeId === volume.lifetimeId) return null;
  return `the stack expires, so it may not write to volume ${volume.name}, which it has not created; give the volume another name in the file`;
}
