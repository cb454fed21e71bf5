/** Converts snapshots and the backup state of a volume to the JSON of the /shoal/v1/volumes routes. */

import { formatTime } from "../../../../api/convert/time.ts";
import { readBackupPolicy } from "../../../../model/backup-policy.ts";
import type { RelatedSnapshot } from "../../model/backup-history.ts";
import type { BackupSnapshot } from "../../model/backup-snapshot.ts";
import { formatSwarm } from "../../model/backup-tags.ts";
import { findLastBackup, type ManagedVolume } from "../../model/managed-volume.ts";
import { hasFailedCheck, isInLabelledRepository } from "../../model/volume-backup.ts";

function writeSnapshot({ id, time, sizeBytes, mode }: BackupSnapshot): object {
  return { ID: id, Time: formatTime(time), Size: sizeBytes, Mode: mode };
}

export function writeRelatedSnapshot(snapshot: RelatedSnapshot): object {
  const { relation, origin } = snapshot;
  return {
    ...writeSnapshot(snapshot),
    Data: relation,
    Lineage: origin?.lineage ?? "",
    Stack: origin?.stack ?? "",
    Swarm: origin === undefined ? "" : formatSwarm(origin),
  };
}

/** Returns null if the volume has neither the label nor a backup. Without the label, `Secret` is empty. */
export function writeVolumeBackup(volume: ManagedVolume): object | null {
  const { labels, backup } = volume;
  const [policy, last] = [readBackupPolicy(labels), findLastBackup(volume)];
  if (backup === undefined || (policy === null && last === null)) return null;
  const { dueAt, overdueAt, requestId, job, failure, maintenance } = backup;
  const { verificationRequest, verification, abortedVerification: aborted } = backup;
  return {
    Secret: policy?.secretName ?? "",
    Schedule: policy?.schedule ?? "off",
    Mode: policy?.mode ?? "",
    DueAt: dueAt && formatTime(dueAt),
    OverdueAt: overdueAt && formatTime(overdueAt),
    QueuedJobID: requestId,
    Job: job && {
      ID: job.id,
      Kind: job.kind,
      Phase: job.phase,
      Locked: job.isLocked ?? false,
      BytesDone: job.progress?.bytesDone ?? 0,
      BytesTotal: job.progress?.bytesTotal ?? 0,
    },
    Last: last && {
      JobID: last.jobId,
      Snapshot: writeSnapshot(last.snapshot),
      Warning: last.warning ?? "",
      ...(policy && !isInLabelledRepository(last, policy.secretName) && { OtherRepository: true }),
    },
    Failure: failure && {
      JobID: failure.jobId,
      Reason: failure.reason,
      At: formatTime(failure.at),
    },
    Maintenance: maintenance.hasRun
      ? { At: formatTime(maintenance.at), Error: maintenance.error ?? "" }
      : null,
    QueuedVerificationID: verificationRequest?.id ?? null,
    Verification: verification
      ? {
          JobID: verification.jobId,
          SnapshotID: verification.snapshotId,
          At: formatTime(verification.at),
          Error: verification.error ?? "",
        }
      : null,
    AbortedVerification: aborted ? { JobID: aborted.jobId, Reason: aborted.reason } : null,
    CheckFailed: hasFailedCheck(backup),
  };
}
