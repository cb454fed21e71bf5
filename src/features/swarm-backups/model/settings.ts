/** The backup policy that the labels of the swarm define. They are the labels of a volume's backups. */
import { type BackupPolicy, readBackupPolicy } from "../../../model/backup-policy.ts";
import { labelText, shoalLabels } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";
import { defaultKeep, defaultSchedule } from "./limits.ts";

export type SwarmBackupPolicy = Pick<BackupPolicy, "secretName" | "schedule" | "retention">;

/** Returns null if the swarm is not backed up. */
export function readSwarmBackupPolicy(labels: Labels): SwarmBackupPolicy | null {
  const { backupSchedule, backupKeep } = shoalLabels;
  return readBackupPolicy({
    ...labels,
    [backupSchedule.key]: labelText(backupSchedule, labels) ?? defaultSchedule,
    [backupKeep.key]: labelText(backupKeep, labels) ?? defaultKeep,
  });
}
