/** Finds and validates the managed volumes that the mounts of a service declare with labels. */

import { failure, ShoalError } from "../lib/errors.ts";
import { validateBackupLabels } from "./backup-policy.ts";
import { expandVolumeName, type TemplateTask } from "./expand.ts";
import {
  findLabel,
  invalidLabel,
  labelText,
  readLabel,
  shoalLabels,
  validateLabelValues,
} from "./labels.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";
import type { ContainerSpec, Mount } from "./task.ts";
import { localVolumes } from "./task-volumes.ts";
import { isLocalDriver } from "./volume-driver.ts";

export interface VolumeDeclaration {
  readonly name: string;
  readonly labels: Labels;
}

/** The template fields whose values are unknown before placement, or change with every task. */
const unstableFields = /\.Node\b|\.Task\.(ID|Name)\b/;

/** Returns true if any of the labels makes the managers track a plain local volume. */
export function hasManagedLabel(labels: Labels): boolean {
  return findTrackingLabel(labels) !== undefined || declaredWriters(labels) === "one";
}

/** Returns true if a mount with these labels replaces those of a volume that is already managed. */
export function setsVolumeLabels(labels: Labels): boolean {
  return hasManagedLabel(labels) || declaredWriters(labels) !== null;
}

/** Returns true for a label that the managers apply, so that changing it needs no new container. */
export function isManagedLabel(key: string): boolean {
  const definition = key.startsWith("shoal.") ? findLabel(key) : undefined;
  return definition?.targets.includes("volume") === true && definition.change === "live";
}

export function declaredWriters(labels: Labels): "one" | "many" | null {
  return readLabel(shoalLabels.volumeWriters, labels);
}

/** Returns the name of the volume from whose backup a new volume is filled. */
export function readCopySource(labels: Labels): string | null {
  return readLabel(shoalLabels.volumeFrom, labels);
}

/** Throws if a node is asked to create a volume that only the managers can fill. */
export function refuseCopySource(labels: Labels): void {
  const text = labelText(shoalLabels.volumeFrom, labels);
  if (text === undefined) return;
  const reason = `it applies only to the mount of a service; to copy a volume by hand, run "shoal volume restore SOURCE --as NAME"`;
  throw invalidLabel(shoalLabels.volumeFrom.key, text, reason);
}

export function followsTasks(labels: Labels): boolean {
  return readLabel(shoalLabels.volume, labels) === "follow";
}

export function declaresVolumes({ mounts }: Pick<ContainerSpec, "mounts">): boolean {
  return mounts.some(isDeclaration);
}

/** Returns the named local volumes that `container` mounts in the slot of `task`, with their labels. */
export function mountedVolumes(
  container: Pick<ContainerSpec, "mounts">,
  task: TemplateTask,
): readonly VolumeDeclaration[] {
  if (container.mounts.length === 0) return [];
  return container.mounts.flatMap((mount) => {
    const [source] = localVolumes({ mounts: [mount] });
    const name = source === undefined ? null : stableName(source, task);
    const labels = hasOptions(mount) ? {} : (mount.volume?.labels ?? {});
    return name === null ? [] : [{ name, labels }];
  });
}

/** Throws ShoalError("invalid") if a mount has the label of a managed volume but cannot be one. */
export function validateVolumeDeclarations({ mode, task }: ServiceSpec): void {
  for (const mount of task.container.mounts) {
    const { source, volume } = mount;
    const { labels = {}, driver = null } = volume ?? {};
    validateManagedVolume(labels, driver?.name ?? "", driver?.options ?? {});
    if (!isDeclaration(mount)) continue;
    if (mode.kind === "global" || mode.kind === "global-job") {
      throw refusal(labels, "a global service has a separate volume on every node");
    }
    if (source === null) throw refusal(labels, "the volume has no name");
    if (source.includes("{{") && unstableFields.test(source)) {
      throw refusal(labels, `the name ${source} changes with the node or task; use .Task.Slot`);
    }
  }
}

/** Validates the labels of a volume, and that a managed volume is a plain local directory. */
export function validateManagedVolume(
  labels: Labels,
  driver: string,
  options: Readonly<Record<string, string>>,
): void {
  validateLabelValues("volume", labels);
  const files = labelText(shoalLabels.volumeFiles, labels);
  if (files !== undefined && (!isLocalDriver(driver) || Object.keys(options).length > 0)) {
    const reason = "files are placed only in local volumes without mount options";
    throw invalidLabel(shoalLabels.volumeFiles.key, files, reason);
  }
  // The number of writers can also be declared for storage that the managers do not track.
  if (findTrackingLabel(labels) === undefined) return;
  validateBackupLabels(labels);
  if (!["", "local", "default"].includes(driver)) {
    throw refusal(labels, `the volume uses the driver ${driver}, which stores the data itself`);
  }
  if (Object.keys(options).length > 0) {
    throw refusal(labels, "the volume has mount options, so its data is not in the data root");
  }
  const standby = labelText(shoalLabels.volumeStandby, labels);
  if (standby !== undefined && labelText(shoalLabels.volume, labels) === undefined) {
    const reason = "it requires shoal.volume=pinned or shoal.volume=follow";
    throw invalidLabel(shoalLabels.volumeStandby.key, standby, reason);
  }
}

function refusal(labels: Labels, reason: string): ShoalError {
  const key = findTrackingLabel(labels) ?? shoalLabels.volumeWriters.key;
  return failure("invalid", `invalid volume label ${key}=${labels[key]}: ${reason}`);
}

/** Returns the key of a label that only a managed volume can have. */
function findTrackingLabel(labels: Labels): string | undefined {
  const others = [shoalLabels.volumeWriters.key, shoalLabels.volumeStacks.key];
  return Object.keys(labels).find((key) => isManagedLabel(key) && !others.includes(key));
}

function isDeclaration(mount: Mount): boolean {
  const { kind, volume } = mount;
  return (
    kind === "volume" && volume !== null && hasManagedLabel(volume.labels) && !hasOptions(mount)
  );
}

/** Returns true if a driver or mount options put the data elsewhere than in the data root. */
function hasOptions({ volume }: Mount): boolean {
  const { name = "", options = {} } = volume?.driver ?? {};
  return !["", "local", "default"].includes(name) || Object.keys(options).length > 0;
}

/** Returns the expanded name, or null if it is not the same for all tasks of the slot. */
export function stableName(source: string, task: TemplateTask): string | null {
  if (!source.includes("{{")) return source;
  if (unstableFields.test(source)) return null;
  try {
    return expandVolumeName(source, task);
  } catch (error) {
    // The node reports the error when it expands the template for the task.
    if (error instanceof ShoalError) return null;
    throw error;
  }
}
