/** A manager's metrics for the transfers and standby copies of volumes. */

import { findCopy } from "../features/volumes/model/copies.ts";
import {
  activationOf,
  countPendingFailures,
  type ManagedVolume,
} from "../features/volumes/model/managed-volume.ts";
import type { InstantMs } from "../lib/clock.ts";
import { readLabel, shoalLabels } from "../model/labels.ts";
import type { View } from "../store/types.ts";
import { type Family, family, writeLabels } from "./text.ts";

export function volumeFamilies(view: View, now: InstantMs): readonly Family[] {
  const volumes = [...view.table("volumes").all()];
  /** `read` returns null for a volume without a sample. */
  const gauge = (name: string, help: string, read: (volume: ManagedVolume) => number | null) =>
    family(
      "gauge",
      name,
      help,
      volumes.flatMap((volume) => {
        const value = read(volume);
        return value === null ? [] : [[writeLabels({ volume_name: volume.name }), value] as const];
      }),
    );
  const secondsSince = (at: InstantMs | undefined) =>
    at === undefined ? null : Math.max(0, now - at) / 1000;
  return [
    gauge(
      "shoal_volume_standby_age_seconds",
      "Age of the volume's standby copy, or of the volume if it has no complete one.",
      (volume) =>
        standbySeconds(volume) &&
        secondsSince(findCopy(volume, "standby")?.takenAt ?? volume.meta.createdAt),
    ),
    gauge(
      "shoal_volume_standby_interval_seconds",
      "Interval at which the volume's standby copy is updated.",
      standbySeconds,
    ),
    gauge(
      "shoal_volume_transfer_stalled_seconds",
      "Time since the volume's move, promotion or restore last made progress.",
      (volume) => secondsSince((volume.transfer ?? activationOf(volume))?.progressAt),
    ),
    gauge(
      "shoal_volume_transfer_failures",
      "Number of transfers of the volume that have failed in the last hour, while a transfer is still wanted.",
      (volume) => countPendingFailures(volume, now),
    ),
  ];
}

function standbySeconds({ labels }: ManagedVolume): number | null {
  const intervalMs = readLabel(shoalLabels.volumeStandby, labels);
  return intervalMs === null ? null : intervalMs / 1000;
}
