/** Creates the assignment for a backup job, and applies its progress and result to the row. */

import { after, type InstantMs } from "../../../../lib/clock.ts";
import { nextBackupTime, readBackupPolicy } from "../../../../model/backup-policy.ts";
import { featureLevels, hasLevel } from "../../../../model/feature-level.ts";
import type { Secret } from "../../../../model/secret.ts";
import { updateRow } from "../../../../store/actions.ts";
import type { Action, View } from "../../../../store/types.ts";
import type {
  AssignedBackup,
  AssignedRestore,
  BackupOutcome,
  BackupReport,
  RepositorySecret,
} from "../../../../wire/backups.ts";
import { toDeploymentId } from "../../../stacks/model/deployment.ts";
import type { BackupSnapshot } from "../../model/backup-snapshot.ts";
import { formatOwner } from "../../model/backup-tags.ts";
import type { ManagedVolume } from "../../model/managed-volume.ts";
import type { BackupJob, VolumeBackup } from "../../model/volume-backup.ts";
import { reportedErrorLengthMax } from "../limits.ts";
import { aliveIntervalMs, backupAttemptsMax, backupRetryMs } from "./limits.ts";
import { getBackupOwner } from "./owner.ts";

export function findSecret(view: View, name: string): Secret | undefined {
  for (const secret of view.table("secrets").by("name", name.toLowerCase())) return secret;
  return undefined;
}

export function toRepositorySecret({ spec, contentOf }: Secret): RepositorySecret {
  return { name: contentOf ?? spec.name, data: spec.data };
}

export function assignBackup(volume: ManagedVolume, view: View): AssignedBackup | undefined {
  const job = volume.backup?.job ?? null;
  const secret = view.table("secrets").get(job?.secretId ?? "");
  if (job?.copyId !== volume.copyId || secret === undefined) return undefined;
  const owner = getBackupOwner(volume, view);
  const { id, kind, mode, phase, part, snapshot } = job;
  const keptIds = listRecordedSnapshots(volume, view);
  const node = view.table("nodes").get(volume.nodeId ?? "");
  // A node of an earlier release would remove the recorded snapshots with the others.
  const mayExpire = keptIds.length === 0 || hasLevel(node, featureLevels.releases);
  return {
    id,
    kind,
    mode,
    phase,
    part,
    snapshot,
    secret: toRepositorySecret(secret),
    swarmId: formatOwner(owner),
    owner: { ...owner, ...(job.steps && { steps: job.steps }) },
    retention: (mayExpire && readBackupPolicy(volume.labels)?.retention) || null,
    ...(keptIds.length > 0 && { keptIds }),
    // A repository that has vanished is usually on a disk that is not mounted.
    createsRepository: !hasBackups(secret, view),
    isStarted: job.progress !== null,
  };
}

/** A rollback advises restoring these snapshots, so a later backup of the same day must not replace them. */
function listRecordedSnapshots({ name }: ManagedVolume, view: View): readonly string[] {
  return [...view.table("stackRevisions").all()]
    .flatMap(({ stack: id, number, rollout }) => {
      const row = view.table("deployments").get(toDeploymentId({ kind: "stack", id }, number));
      return (row?.atomic ?? rollout)?.backups ?? [];
    })
    .flatMap(({ volume, snapshotId }) => (volume === name ? (snapshotId ?? []) : []));
}

/**
 * Returns true if the last backup of the swarm or of any volume used this secret, or an earlier one with its name.
 * Users change a secret by creating it again, and a mistyped path must not start a new repository.
 */
export function hasBackups({ id }: Secret, view: View): boolean {
  for (const { last } of view.table("swarmBackups").all()) {
    if (last !== null && findSecret(view, last.secretName)?.id === id) return true;
  }
  for (const { backup, labels } of view.table("volumes").all()) {
    if (backup?.last == null) continue;
    const { secretId, secretName } = backup.last;
    if (secretId === id) return true;
    // An earlier release did not record the name. If its secret still exists, the label has changed.
    const isRemoved = view.table("secrets").get(secretId) === undefined;
    const name = secretName ?? (isRemoved ? readBackupPolicy(labels)?.secretName : undefined);
    if (name !== undefined && findSecret(view, name)?.id === id) return true;
  }
  return false;
}

export function assignRestore(volume: ManagedVolume, view: View): AssignedRestore | undefined {
  const source = volume.transfer?.restore;
  const secret = view.table("secrets").get(source?.secretId ?? "");
  if (source === undefined || secret === undefined) return undefined;
  const room = source.sourceName !== undefined && ({ needsRoom: true } as const);
  return { secret: toRepositorySecret(secret), snapshot: source.snapshot, ...room };
}

/** The fields of the report are not trusted, because any worker can send one. */
export function storeBackupReport(
  volume: ManagedVolume,
  report: BackupReport,
  nodeId: string,
  now: InstantMs,
): Action | null {
  const { backup } = volume;
  const job = backup?.job;
  if (backup === undefined || job == null) return null;
  if (job.id !== report.jobId || volume.nodeId !== nodeId) return null;
  if (report.result != null) {
    return updateRow("volumes", volume, {
      backup: finishJob(backup, job, report.result, nodeId, now),
    });
  }
  const progress = {
    bytesDone: toCount(report.progress?.bytesDone) ?? 0,
    bytesTotal: toCount(report.progress?.bytesTotal) ?? 0,
  };
  const requestsStop = report.phase === "stopping" && job.phase === "running";
  const changesPhase =
    job.mode === "stop" &&
    (requestsStop || (report.phase === "resumed" && job.phase !== "resumed"));
  const phase = changesPhase ? { phase: report.phase, phaseStartedAt: now } : {};
  const isLocked = report.isLocked === true;
  const isNews =
    changesPhase ||
    progress.bytesDone !== job.progress?.bytesDone ||
    isLocked !== job.isLocked ||
    Math.abs(now - (job.reportedAt ?? 0)) >= aliveIntervalMs;
  if (!isNews) return null;
  return updateRow("volumes", volume, {
    backup: { ...backup, job: { ...job, ...phase, progress, isLocked, reportedAt: now } },
  });
}

/** Ends a job with an error. Tasks that it has stopped start again. */
export function failJob(
  backup: VolumeBackup,
  job: Pick<BackupJob, "id" | "kind" | "isScheduled">,
  reason: string,
  at: InstantMs,
  isCanceled = false,
): VolumeBackup {
  if (job.kind === "maintenance") {
    const maintenance = { ...backup.maintenance, at, hasRun: true, error: reason };
    return { ...backup, job: null, maintenance };
  }
  if (job.kind === "verification") {
    return { ...backup, job: null, abortedVerification: { jobId: job.id, reason } };
  }
  const count = (backup.failure?.count ?? 0) + 1;
  const retryAt = job.isScheduled && count < backupAttemptsMax ? after(at, backupRetryMs) : null;
  return {
    ...backup,
    job: null,
    failure: { jobId: job.id, reason, at, count, retryAt, ...(isCanceled && { isCanceled }) },
  };
}

/** A leader of an earlier release recognizes a canceled backup by this text. */
export const canceledReason = "it was canceled";

/** Returns the state without the backups and verifications that run or wait, or null if there are none. */
export function cancelJobs(backup: VolumeBackup, at: InstantMs): VolumeBackup | null {
  const { job, requestId, verificationRequest } = backup;
  const isMaintained = job?.kind === "maintenance";
  const canceled = [
    ...(job === null || isMaintained ? [] : [job]),
    ...(requestId === null ? [] : [{ id: requestId, kind: "backup" } as const]),
    ...(verificationRequest ? [{ id: verificationRequest.id, kind: "verification" } as const] : []),
  ];
  if (canceled.length === 0) return null;
  const failed = canceled.reduce(
    (state, { id, kind }) =>
      failJob(state, { id, kind, isScheduled: false }, canceledReason, at, true),
    backup,
  );
  return { ...failed, job: isMaintained ? job : null, requestId: null, verificationRequest: null };
}

/** Returns the time at which two scheduled backups after `from` have been missed. */
export function computeOverdueTime(schedule: string, from: InstantMs): InstantMs | null {
  return nextBackupTime(schedule, nextBackupTime(schedule, from));
}

function finishJob(
  backup: VolumeBackup,
  job: BackupJob,
  result: BackupOutcome,
  nodeId: string,
  now: InstantMs,
): VolumeBackup {
  if (result.error !== null) return failJob(backup, job, toText(result.error), now);
  const warning = result.warning === null ? null : toText(result.warning);
  if (job.kind === "maintenance") {
    const checked = { at: now, part: job.part ?? null };
    return {
      ...backup,
      job: null,
      maintenance: { at: now, hasRun: true, error: warning, checked },
    };
  }
  if (job.kind === "verification") {
    const snapshotId = job.snapshot?.id ?? "";
    return {
      ...backup,
      job: null,
      verification: { jobId: job.id, snapshotId, at: now, error: warning },
    };
  }
  const snapshot = toSnapshot(result.snapshot, job, now);
  if (snapshot === null) return failJob(backup, job, "the node reported no snapshot", now);
  return {
    ...backup,
    job: null,
    failure: null,
    overdueAt: computeOverdueTime(backup.schedule, now),
    last: {
      jobId: job.id,
      secretId: job.secretId,
      secretName: job.secretName,
      nodeId,
      stack: job.stack,
      snapshot,
      warning,
    },
  };
}

function toSnapshot(
  reported: BackupSnapshot | null,
  { mode, phaseStartedAt, steps }: BackupJob,
  now: InstantMs,
): BackupSnapshot | null {
  const time = toCount(reported?.time);
  const id = reported?.id;
  if (time === null || Number.isNaN(new Date(time).getTime())) return null;
  if (typeof id !== "string" || !/^[0-9a-f]{64}$/.test(id)) return null;
  // Advice states this time, so a node whose clock is ahead must not promise later writes.
  const takenAt = time > now ? phaseStartedAt : (time as InstantMs);
  const diskBytes = toCount(reported?.diskBytes);
  const sizes = {
    sizeBytes: toCount(reported?.sizeBytes),
    ...(diskBytes !== null && { diskBytes }),
  };
  return { id, time: takenAt, ...sizes, mode, ...(steps && { steps }) };
}

function toText(value: unknown): string {
  return typeof value === "string" ? value.slice(0, reportedErrorLengthMax) : "unknown error";
}

function toCount(value: unknown): number | null {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0 ? value : null;
}
