/** A manager's metrics for the backups of volumes. */

import { findLastBackup } from "../features/volumes/model/managed-volume.ts";
import { hasFailedCheck, type VolumeBackup } from "../features/volumes/model/volume-backup.ts";
import type { InstantMs } from "../lib/clock.ts";
import { readBackupPolicy } from "../model/backup-policy.ts";
import type { View } from "../store/types.ts";
import { type Family, family, writeLabels } from "./text.ts";

export function backupFamilies(view: View, now: InstantMs): readonly Family[] {
  const volumes = [...view.table("volumes").all()].flatMap((volume) => {
    if (volume.backup === undefined || readBackupPolicy(volume.labels) === null) return [];
    const backup = { ...volume.backup, last: findLastBackup(volume) };
    return [{ labels: writeLabels({ volume_name: volume.name }), backup }];
  });
  const gauge = (name: string, help: string, read: (backup: VolumeBackup) => number) =>
    family(
      "gauge",
      name,
      help,
      volumes.map(({ labels, backup }) => [labels, read(backup)]),
    );
  return [
    gauge(
      "shoal_volume_backup_last_success_timestamp_seconds",
      "Time of the volume's last successful backup, or 0 if it has none.",
      ({ last }) => (last?.snapshot.time ?? 0) / 1000,
    ),
    gauge(
      "shoal_volume_backup_overdue",
      "Whether two scheduled times have passed since the last successful backup.",
      ({ overdueAt }) => Number(overdueAt !== null && overdueAt <= now),
    ),
    gauge(
      "shoal_volume_backup_failed",
      "Whether the last backup, removal of old snapshots, or prune and check has failed.",
      ({ failure, last, maintenance }) =>
        Number(failure !== null || last?.warning != null || maintenance.error !== null),
    ),
    gauge(
      "shoal_volume_backup_check_failed",
      "Whether the last check of the repository or the last verification of a snapshot has failed.",
      (backup) => Number(hasFailedCheck(backup)),
    ),
    gauge(
      "shoal_volume_backup_last_verification_timestamp_seconds",
      "Time of the volume's last verification if it succeeded, or else 0.",
      ({ verification }) => (verification?.error === null ? verification.at / 1000 : 0),
    ),
  ];
}
