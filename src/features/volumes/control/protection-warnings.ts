/** Warns when the labels of a service's volumes do not protect the data as the user may expect. */

import { getText } from "../../../lib/advice.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { labelText, shoalLabels } from "../../../model/labels.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import { isManagedLabel, mountedVolumes } from "../../../model/volume-declarations.ts";
import type { View } from "../../../store/types.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";
import { findSecret } from "./backups/jobs.ts";
import { describeMissingSecret } from "./backups/status.ts";
import { findDeclaringServices } from "./declare.ts";
import { serviceVolumes } from "./lookup.ts";

const protections = [
  [shoalLabels.backup, "is no longer backed up"],
  [shoalLabels.volumeStandby, "loses its standby copy"],
  [shoalLabels.volumeWriters, "is no longer limited to one writer"],
] as const;

/**
 * Returns a warning for each protection that ends because `spec` mounts a volume without its label,
 * and for each label whose value replaces that of another service.
 */
export function labelChangeWarnings(
  spec: ServiceSpec,
  view: View,
  after: View = view,
  { omitsBackups = false }: { readonly omitsBackups?: boolean } = {},
): string[] {
  const checked = protections.filter(([label]) => !omitsBackups || label !== shoalLabels.backup);
  const [previous] = view.table("services").by("name", spec.name.toLowerCase());
  const names = { serviceId: previous?.id ?? "", serviceName: spec.name };
  const slot = { id: "", ...names, serviceLabels: spec.labels, slot: 1, nodeId: null };
  const mounted = previous
    ? serviceVolumes({ ...previous, spec }, view)
    : mountedVolumes(spec.task.container, slot);
  return mounted.flatMap(({ name, labels }) => {
    const volume = findVolume(view, name);
    if (volume === undefined || isDeepEqual(labels, volume.labels)) return [];
    const [planned] = after.table("services").by("name", spec.name.toLowerCase());
    const others = findDeclaringServices(name, after)
      .filter(({ serviceId }) => serviceId !== planned?.id)
      .map((other) => other.labels);
    const isSource = volume.labelSource?.serviceId === names.serviceId;
    return [
      ...findLost(checked, volume, labels, others, isSource),
      ...findReplaced(volume, labels, others),
    ];
  });
}

function findLost(
  checked: readonly (typeof protections)[number][],
  volume: ManagedVolume,
  labels: Labels,
  others: readonly Labels[],
  isSource: boolean,
): string[] {
  return checked.flatMap(([{ key }, effect]) => {
    const value = volume.labels[key];
    if (value === undefined || labels[key] !== undefined) return [];
    const values = others.flatMap((other) => other[key] ?? []);
    const isLost =
      key === shoalLabels.volumeWriters.key
        ? value === "one" && !values.includes("one") && (isSource || values.includes("many"))
        : isSource && values.length === 0;
    return isLost ? `volume ${volume.name} ${effect}, because the label ${key} is removed` : [];
  });
}

function findReplaced(volume: ManagedVolume, labels: Labels, others: readonly Labels[]): string[] {
  // The value `one` prevails over `many`, and the list of stacks is internal.
  const ignored: readonly string[] = [shoalLabels.volumeWriters.key, shoalLabels.volumeStacks.key];
  return Object.entries(volume.labels).flatMap(([key, value]) => {
    if (!isManagedLabel(key) || ignored.includes(key) || (labels[key] ?? value) === value)
      return [];
    if (!others.some((other) => other[key] === value)) return [];
    return `the label ${key}=${labels[key]} of volume ${volume.name} replaces the value ${value}, which another service declares`;
  });
}

/** Returns a warning for each backup secret that `spec` names and that does not exist. */
export function missingSecretWarnings(spec: ServiceSpec, view: View): string[] {
  return spec.task.container.mounts.flatMap(({ source, volume }) => {
    const secretName = labelText(shoalLabels.backup, volume?.labels ?? {});
    if (secretName === undefined || findSecret(view, secretName) !== undefined) return [];
    return `volume ${source} is not backed up: ${getText(describeMissingSecret(secretName))}`;
  });
}
