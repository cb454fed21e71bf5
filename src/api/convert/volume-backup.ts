/** Converts snapshots and the backup state of a volume to the JSON of the /shoal/v1/volumes routes. */

import { readBackupPolicy } from "../../model/backup-policy.ts";
import type { BackupSnapshot } from "../../model/backup-snapshot.ts";
import type { ManagedVolume } from "../../model/managed-volume.ts";
import { formatTime } from "./time.ts";

export function writeSnapshot({ id, time, sizeBytes, mode }: BackupSnapshot): object {
  return { ID: id, Time: formatTime(time), Size: sizeBytes, Mode: mode };
}

/** Returns null if the volume is not backed up. */
export function writeVolumeBackup({ labels, backup }: ManagedVolume): object | null {
  const policy = readBackupPolicy(labels);
  if (policy === null || backup === undefined) return null;
  const { dueAt, overdueAt, requestId, job, last, failure, maintenance } = backup;
  return {
    Secret: policy.secretName,
    Schedule: policy.schedule,
    Mode: policy.mode,
    DueAt: dueAt && formatTime(dueAt),
    OverdueAt: overdueAt && formatTime(overdueAt),
    QueuedJobID: requestId,
    Job: job && {
      ID: job.id,
      Kind: job.kind,
      Phase: job.phase,
      BytesDone: job.progress?.bytesDone ?? 0,
      BytesTotal: job.progress?.bytesTotal ?? 0,
    },
    Last: last && {
      JobID: last.jobId,
      Snapshot: writeSnapshot(last.snapshot),
      Warning: last.warning ?? "",
    },
    Failure: failure && {
      JobID: failure.jobId,
      Reason: failure.reason,
      At: formatTime(failure.at),
    },
    Maintenance: maintenance.hasRun
      ? { At: formatTime(maintenance.at), Error: maintenance.error ?? "" }
      : null,
  };
}
