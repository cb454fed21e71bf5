/** Creates a row for each volume that a service declares with a label, and keeps its labels current. */

import { isDeepEqual } from "../../../lib/deep-equal.ts";
import type { Random } from "../../../lib/random.ts";
import { type Controller, noChange } from "../../../manager/common/controller.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { shoalLabels } from "../../../model/labels.ts";
import type { Service } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import {
  declaredWriters,
  declaresVolumes,
  hasManagedLabel,
  isManagedLabel,
  setsVolumeLabels,
  type VolumeDeclaration,
} from "../../../model/volume-declarations.ts";
import { checkRow, insertRow, updateRow } from "../../../store/actions.ts";
import type { Action, Change, View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { type ManagedVolume, newManagedVolume } from "../model/managed-volume.ts";
import { isRestrictedMount } from "../model/volume-owner.ts";
import { createDataNodeLookup, toLocation } from "./existing-data.ts";
import { addHostname } from "./hostnames.ts";
import { managedVolumesMax } from "./limits.ts";
import { getVolumeStack, servicesUsing, serviceVolumes } from "./lookup.ts";
import { findListedCopies } from "./node-lists.ts";

/** The controller's keys are service IDs. */
export const volumeDeclarationController: Controller = {
  name: "volume-declarations",
  keysForChange,
  keysAtStart: servicesWithVolumes,
  reconcile(key, view, _now, random) {
    const service = view.table("services").get(key);
    if (service === undefined || !managersHaveLevel(view, featureLevels.storage)) return noChange;
    let room = managedVolumesMax - view.table("volumes").size;
    const findDataNodes = createDataNodeLookup(view);
    const actions = serviceVolumes(service, view).flatMap((declaration) => {
      const volume = findVolume(view, declaration.name);
      if (volume !== undefined) {
        return (
          updateLabels(volume, declaration, service, view) ??
          applyRemaining(volume, declaration, view) ??
          recordOwner(volume, service, view) ??
          recordHostname(volume, service) ??
          []
        );
      }
      if (!hasManagedLabel(declaration.labels) || room-- <= 0) return [];
      return createRow(declaration, service, findDataNodes(declaration.name), view, random);
    });
    const groups = actions.map((action) => [action, checkRow("services", service)]);
    return { groups, requeueAt: null };
  },
};

function keysForChange(change: Change, view: View): Iterable<string> {
  if (change.table === "services") {
    const { before, after } = change;
    if (before?.specVersion === after?.specVersion) return [];
    const mounts = after?.spec.task.container.mounts ?? [];
    const endsDeclaration = before?.spec.task.container.mounts.some(
      ({ source, volume }) =>
        setsVolumeLabels(volume?.labels ?? {}) && !mounts.some((mount) => mount.source === source),
    );
    if (endsDeclaration === true) return servicesWithVolumes(view);
    return after !== null && mounts.length > 0 ? [after.id] : [];
  }
  if (change.table === "tasks" && change.before === null && change.after !== null) {
    return declaresVolumes(change.after.spec.container) ? [change.after.serviceId] : [];
  }
  const isVolumeRemoved = change.table === "volumes" && change.after === null;
  const isManagerUpgraded =
    change.table === "nodes" &&
    change.before?.manager != null &&
    (change.after?.manager == null ||
      change.before.description?.featureLevel !== change.after.description?.featureLevel);
  return isVolumeRemoved || isManagerUpgraded ? servicesWithVolumes(view) : [];
}

function* servicesWithVolumes(view: View): Iterable<string> {
  for (const { id } of view.table("services").by("mounts-volumes", "yes")) yield id;
}

function createRow(
  declaration: VolumeDeclaration,
  service: Service,
  nodeIds: readonly string[],
  view: View,
  random: Random,
): Action {
  const { name, labels } = declaration;
  const labelSource = { serviceId: service.id, specVersion: service.specVersion };
  const listed = findListedCopies(view, name).map((copy) => copy.stack);
  const current = listed.find((owner) => owner === getStack(labels)) ?? listed.find(Boolean);
  const stack = chooseOwner(current, declaration, service, view);
  const fields = { id: random.id(), name, labels, labelSource, stack, copyId: random.id() };
  // If no task has used the volume, the nodes are asked.
  const location = toLocation(nodeIds, view) ?? { state: "locating" };
  return insertRow(
    "volumes",
    newManagedVolume({ ...fields, ...location, ...addHostname(fields, service) }),
  );
}

/**
 * The newest spec with labels decides their values. A label is removed when no service declares it
 * any longer, so that a second service does not end the backups that the first one has set up.
 */
function updateLabels(
  volume: ManagedVolume,
  declaration: VolumeDeclaration,
  service: Service,
  view: View,
): Action | null {
  const { labels: declared } = declaration;
  const { id: serviceId, specVersion } = service;
  const source = volume.labelSource;
  const isSource = source?.serviceId === serviceId;
  const isLabelled = setsVolumeLabels(declared);
  if (specVersion <= (source?.specVersion ?? 0) || (!isLabelled && !isSource)) return null;
  if (isSource && isDeepEqual(declared, volume.labels)) return null;
  const dropped = Object.entries(volume.labels).filter(
    ([key]) => isManagedLabel(key) && declared[key] === undefined,
  );
  const others = dropped.length === 0 ? [] : findDeclaringServices(volume.name, view);
  const kept = dropped.flatMap(([key, value]) => {
    const values = others.flatMap(({ labels }) => labels[key] ?? []);
    return values.length === 0 ? [] : [[key, values.includes(value) ? value : values[0]]];
  });
  return updateRow("volumes", volume, {
    labels: withWriters({ ...Object.fromEntries(kept), ...declared }, volume.name, view),
    stack: chooseOwner(getVolumeStack(view, volume), declaration, service, view),
    labelSource: {
      serviceId: isLabelled ? serviceId : (others[0]?.serviceId ?? serviceId),
      specVersion,
    },
  });
}

/**
 * Applies the remaining declarations after a service has been removed. A label that none of them has
 * stays, so that backups continue, unless it is an option of the backups that they declare.
 */
function applyRemaining(
  volume: ManagedVolume,
  declaration: VolumeDeclaration,
  view: View,
): Action | null {
  const { name, labelSource: source } = volume;
  if (source === null) return null;
  const isSame = isDeepEqual(declaration.labels, volume.labels);
  const sourceService = view.table("services").get(source.serviceId);
  const hasSource =
    sourceService !== undefined &&
    serviceVolumes(sourceService, view).some((mounted) => mounted.name === name);
  if (isSame && hasSource) return null;
  const remaining = findDeclaringServices(name, view).sort((a, b) => b.specVersion - a.specVersion);
  const valuesOf = (key: string) => remaining.flatMap(({ labels }) => labels[key] ?? []);
  const backupKey = shoalLabels.backup.key;
  const entries = Object.entries(volume.labels).flatMap(([key, value]) => {
    const values = valuesOf(key);
    if (!isManagedLabel(key) || values.includes(value)) return [[key, value]];
    if (values.length > 0) return [[key, values[0]]];
    return key.startsWith(backupKey) && valuesOf(backupKey).length > 0 ? [] : [[key, value]];
  });
  const labels = withWriters(Object.fromEntries(entries), name, view);
  const serviceId = hasSource ? source.serviceId : (remaining[0]?.serviceId ?? source.serviceId);
  if (serviceId === source.serviceId && isDeepEqual(labels, volume.labels)) return null;
  return updateRow("volumes", volume, { labels, labelSource: { ...source, serviceId } });
}

/** `many` holds only while a service declares it, and none declares `one`. */
function withWriters(labels: Labels, name: string, view: View): Labels {
  if (declaredWriters(labels) !== "many") return labels;
  const declared = findDeclaringServices(name, view).map((use) => declaredWriters(use.labels));
  const { key } = shoalLabels.volumeWriters;
  if (declared.includes("one")) return { ...labels, [key]: "one" };
  const { [key]: _many, ...rest } = labels;
  return declared.includes("many") ? labels : rest;
}

function recordHostname(volume: ManagedVolume, service: Service): Action | null {
  const changes = addHostname(volume, service);
  return changes && updateRow("volumes", volume, changes);
}

/** Stores the owner of a row of an earlier release, while its service still shows it. */
function recordOwner(volume: ManagedVolume, service: Service, view: View): Action | null {
  if (volume.stack !== undefined || volume.labelSource?.serviceId !== service.id) return null;
  return updateRow("volumes", volume, {
    stack: getVolumeStack(view, volume) ?? findNamingStack(volume.name, view),
  });
}

/** Data changes its owner only if an admin declares it in another stack, and its own no longer mounts it. */
function chooseOwner(
  current: string | undefined,
  { name, labels }: VolumeDeclaration,
  service: Service,
  view: View,
): string {
  const declared = getStack(labels);
  if (!current) return declared ?? getStack(service.spec.labels) ?? findNamingStack(name, view);
  if (declared === undefined || declared === current || isRestrictedMount(labels)) return current;
  const isInUse = servicesUsing(name, view).some(({ spec }) => getStack(spec.labels) === current);
  return isInUse ? current : declared;
}

/** An admin's service outside all stacks may declare the volume of a stack that also mounts it. */
function findNamingStack(name: string, view: View): string {
  const stacks = servicesUsing(name, view).flatMap(({ spec }) => getStack(spec.labels) ?? []);
  return stacks.find((stack) => name.startsWith(`${stack}_`)) ?? "";
}

export function findDeclaringServices(
  volumeName: string,
  view: View,
): { readonly serviceId: string; readonly specVersion: number; readonly labels: Labels }[] {
  return [...view.table("services").by("mounts-volumes", "yes")].flatMap((service) =>
    serviceVolumes(service, view)
      .filter(({ name, labels }) => name === volumeName && setsVolumeLabels(labels))
      .map(({ labels }) => ({ serviceId: service.id, specVersion: service.specVersion, labels })),
  );
}
