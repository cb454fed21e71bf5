/** Warns when the labels of a service's volumes do not protect the data as the user may expect. */
import { labelText, shoalLabels } from "../../model/labels.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { View } from "../../store/types.ts";
import { findSecret } from "../backups/jobs.ts";
import { describeMissingSecret } from "../backups/status.ts";
import { findDeclaringServices } from "./declare.ts";
import { findVolume, serviceVolumes } from "./lookup.ts";

const protections = [
  [shoalLabels.backup, "is no longer backed up"],
  [shoalLabels.volumeStandby, "loses its standby copy"],
  [shoalLabels.volumeWriters, "is no longer limited to one writer"],
] as const;

/** Returns a warning for each protection that ends because `spec` mounts a volume without its label. */
export function lostLabelWarnings(spec: ServiceSpec, view: View): string[] {
  const [previous] = view.table("services").by("name", spec.name.toLowerCase());
  if (previous === undefined) return [];
  return serviceVolumes({ ...previous, spec }, view).flatMap(({ name, labels }) => {
    const volume = findVolume(view, name);
    if (volume?.labelSource?.serviceId !== previous.id) return [];
    return protections.flatMap(([{ key }, effect]) => {
      const value = volume.labels[key];
      if (value === undefined || labels[key] !== undefined) return [];
      if (key === shoalLabels.volumeWriters.key && value !== "one") return [];
      const isKept = findDeclaringServices(name, view).some(
        (other) => other.serviceId !== previous.id && other.labels[key] !== undefined,
      );
      return isKept ? [] : `volume ${name} ${effect}, because the label ${key} is removed`;
    });
  });
}

/** Returns a warning for each backup secret that `spec` names and that does not exist. */
export function missingSecretWarnings(spec: ServiceSpec, view: View): string[] {
  return spec.task.container.mounts.flatMap(({ source, volume }) => {
    const secretName = labelText(shoalLabels.backup, volume?.labels ?? {});
    if (secretName === undefined || findSecret(view, secretName) !== undefined) return [];
    return `volume ${source} is not backed up: ${describeMissingSecret(secretName)}`;
  });
}
