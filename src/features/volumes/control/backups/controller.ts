/**
 * The controller that starts backups, verifications and the weekly check and prune. One job at a time
 * writes to a repository, because restic locks it exclusively to change or remove snapshots.
 */

import { getText } from "../../../../lib/advice.ts";
import { after, type InstantMs } from "../../../../lib/clock.ts";
import { formatGoDuration } from "../../../../lib/format-duration.ts";
import type { Random } from "../../../../lib/random.ts";
import type { Steps } from "../../../../lib/steps.ts";
import { type Controller, type Decision, inSteps } from "../../../../manager/common/controller.ts";
import { stackExpires } from "../../../../manager/common/expiring-stacks.ts";
import { listAppliedSteps } from "../../../../manager/common/missing-steps.ts";
import { DecisionBuilder } from "../../../../manager/common/rows.ts";
import { isInFuture } from "../../../../manager/common/slots.ts";
import {
  type BackupPolicy,
  nextBackupTime,
  readBackupPolicy,
} from "../../../../model/backup-policy.ts";
import { featureLevels, hasLevel } from "../../../../model/feature-level.ts";
import { updateRow } from "../../../../store/actions.ts";
import type { Change, View } from "../../../../store/types.ts";
import { isClosedForTransfer, type ManagedVolume } from "../../model/managed-volume.ts";
import {
  type BackupJob,
  isStoppedForBackup,
  type VolumeBackup,
} from "../../model/volume-backup.ts";
import { tasksOnVolume } from "../lookup.ts";
import { computeOverdueTime, failJob, findSecret } from "./jobs.ts";
import { jobMsMax, jobSilenceMsMax, stoppedMsMax } from "./limits.ts";
import { MaintenancePlan } from "./maintenance.ts";
import { findBackupObstacle, findSecretProblem, findVerificationObstacle } from "./status.ts";

const controllerKey = "backups";
/** No label has this value, so the schedule begins again when the label `shoal.backup` returns. */
const noSchedule = "";

export const backupController: Controller = {
  name: "backups",
  followsCalendar: true,
  keysForChange: (change, view) =>
    view.table("volumes").size > 0 && isRelevantChange(change) ? [controllerKey] : [],
  keysAtStart: (view) => (view.table("volumes").size > 0 ? [controllerKey] : []),
  ...inSteps((_key, view, now, random) => decide(view, now, random)),
};

interface Context {
  readonly view: View;
  readonly now: InstantMs;
  readonly random: Random;
  /** The IDs of the secrets whose repositories are in use, by the kind of use. */
  readonly busy: Readonly<Record<BackupJob["kind"] | "restore", Set<string>>>;
  readonly maintenance: MaintenancePlan;
  /** Returns true if the time has come. Otherwise, the controller runs again at that time. */
  readonly hasReached: (at: InstantMs | null) => boolean;
}

function isRelevantChange({ table, before, after }: Change): boolean {
  if (table === "tasks") return ((after ?? before)?.spec.container.mounts.length ?? 0) > 0;
  return ["volumes", "nodes", "secrets", "swarmBackups", "stackLifetimes"].includes(table);
}

function* decide(view: View, now: InstantMs, random: Random): Steps<Decision> {
  const builder = new DecisionBuilder();
  const volumes = [...view.table("volumes").all()];
  const busy: Context["busy"] = {
    backup: new Set(),
    maintenance: new Set(),
    verification: new Set(),
    restore: new Set(),
  };
  // The swarm's own backup may use the same repository.
  for (const { job } of view.table("swarmBackups").all())
    if (job !== null) busy.backup.add(job.secretId);
  const maintenance = new MaintenancePlan(view);
  for (const volume of volumes) {
    const { backup, transfer } = volume;
    if (backup?.job != null) busy[backup.job.kind].add(backup.job.secretId);
    if (transfer?.restore !== undefined) busy.restore.add(transfer.restore.secretId);
    maintenance.add(volume);
    yield;
  }
  const hasReached = (at: InstantMs | null) => {
    if (at !== null && at > now) builder.requeueAt(at);
    return at !== null && at <= now;
  };
  const context = { view, now, random, busy, maintenance, hasReached };
  // The volume that has waited longest goes first, so that a frequent schedule cannot starve it.
  for (const volume of volumes.sort((a, b) => waitingSince(a) - waitingSince(b))) {
    yield;
    const backup = step(volume, context);
    if (backup !== volume.backup) builder.add([updateRow("volumes", volume, { backup })]);
  }
  return builder.decision();
}

function waitingSince({ backup }: ManagedVolume): number {
  return backup?.requestId != null ? 0 : (backup?.dueAt ?? Number.MAX_SAFE_INTEGER);
}

/** Returns the volume's next backup state, or the same object if nothing changes. */
function step(volume: ManagedVolume, context: Context): VolumeBackup | undefined {
  const { backup } = volume;
  const { now } = context;
  const policy = readBackupPolicy(volume.labels);
  if (policy === null) return withoutPolicy(backup);
  const expires = stackExpires(context.view, volume.stack);
  const schedule = expires ? "off" : policy.schedule;
  if (backup?.schedule !== schedule || isInFuture(backup.scheduledAt, now)) {
    return withSchedule(backup, schedule, now);
  }
  if (isInFuture(backup.maintenance.at, now)) {
    return { ...backup, maintenance: { ...backup.maintenance, at: now } };
  }
  if (backup.job !== null) return superviseJob(volume, backup, backup.job, context);
  return (
    startBackup(volume, backup, policy, context) ??
    startVerification(volume, backup, policy, context) ??
    (expires ? null : startMaintenance(volume, backup, policy, context)) ??
    backup
  );
}

/** Ends the schedule, the jobs and their failures. The snapshots still exist, so their record stays. */
function withoutPolicy(backup: VolumeBackup | undefined): VolumeBackup | undefined {
  if (backup?.last == null) return undefined;
  if (backup.schedule === noSchedule) return backup;
  const { last, scheduledAt, maintenance } = backup;
  const idle = { dueAt: null, overdueAt: null, requestId: null, job: null, failure: null };
  return {
    ...idle,
    schedule: noSchedule,
    scheduledAt,
    last: { ...last, warning: null },
    maintenance: { at: maintenance.at, hasRun: false, error: null },
  };
}

export function withSchedule(
  backup: VolumeBackup | undefined,
  schedule: string,
  now: InstantMs,
): VolumeBackup {
  const maintenance = { at: now, hasRun: false, error: null };
  return {
    ...(backup ?? { requestId: null, job: null, last: null, failure: null, maintenance }),
    schedule,
    scheduledAt: now,
    dueAt: nextBackupTime(schedule, now),
    overdueAt: computeOverdueTime(schedule, now),
  };
}

function startBackup(
  volume: ManagedVolume,
  backup: VolumeBackup,
  policy: BackupPolicy,
  context: Context,
): VolumeBackup | null {
  const { view, now, busy, hasReached } = context;
  const { requestId, failure } = backup;
  const isScheduled = hasReached(backup.dueAt) || hasReached(failure?.retryAt ?? null);
  if (!isScheduled && requestId === null) return null;
  const secretId = findSecret(view, policy.secretName)?.id ?? "";
  if (busy.backup.has(secretId) || busy.maintenance.has(secretId)) return backup;
  const obstacle = findBackupObstacle(volume, view) ?? findSecretProblem(view, policy.secretName);
  // A scheduled backup stays due until it can run, but a user's request fails.
  if (obstacle !== null) {
    if (requestId === null) return null;
    const request = { id: requestId, kind: "backup", isScheduled: false } as const;
    return failJob({ ...backup, requestId: null }, request, getText(obstacle), now);
  }
  const steps = listAppliedSteps(volume, view) ?? [];
  const started = newJob(volume, "backup", requestId, secretId, policy, context);
  const job = { ...started, isScheduled, steps };
  const dueAt = nextBackupTime(backup.schedule, now);
  return { ...backup, job, requestId: null, scheduledAt: now, dueAt };
}

function startVerification(
  volume: ManagedVolume,
  backup: VolumeBackup,
  policy: BackupPolicy,
  context: Context,
): VolumeBackup | null {
  if (backup.verificationRequest == null) return null;
  const { view, now, busy } = context;
  const { id, snapshot } = backup.verificationRequest;
  const secretId = findSecret(view, policy.secretName)?.id ?? "";
  if (busy.verification.has(secretId) || busy.maintenance.has(secretId)) return backup;
  const started = { ...backup, verificationRequest: null };
  const obstacle =
    findVerificationObstacle(volume, view) ?? findSecretProblem(view, policy.secretName);
  if (obstacle !== null) {
    return failJob(
      started,
      { id, kind: "verification", isScheduled: false },
      getText(obstacle),
      now,
    );
  }
  const job = newJob(volume, "verification", id, secretId, policy, context);
  return { ...started, job: { ...job, snapshot } };
}

/** A prune must have the repository to itself, because it deletes the files that others read. */
function startMaintenance(
  volume: ManagedVolume,
  backup: VolumeBackup,
  policy: BackupPolicy,
  context: Context,
): VolumeBackup | null {
  const { view, busy, maintenance, hasReached } = context;
  const secretId = findSecret(view, policy.secretName)?.id ?? "";
  if (!hasReached(maintenance.dueAt(volume, secretId))) return null;
  if (Object.values(busy).some((secretIds) => secretIds.has(secretId))) return null;
  const obstacle = findBackupObstacle(volume, view) ?? findSecretProblem(view, policy.secretName);
  if (obstacle !== null) return null;
  // A node of an earlier release checks only the structure.
  const part = hasCurrentNode(volume, view) ? maintenance.nextPart(volume) : null;
  const job = newJob(volume, "maintenance", null, secretId, policy, context);
  return { ...backup, job: { ...job, part } };
}

/** Creates a job, and marks its repository as busy. */
function newJob(
  { copyId, stack }: ManagedVolume,
  kind: BackupJob["kind"],
  requestId: string | null,
  secretId: string,
  { mode, secretName }: BackupPolicy,
  { now, random, busy }: Context,
): BackupJob {
  busy[kind].add(secretId);
  const state = { phase: "running", phaseStartedAt: now, progress: null } as const;
  return {
    id: requestId ?? random.id(),
    kind,
    secretId,
    secretName,
    copyId,
    stack,
    mode,
    isScheduled: false,
    ...state,
  };
}

function superviseJob(
  volume: ManagedVolume,
  backup: VolumeBackup,
  job: BackupJob,
  context: Context,
): VolumeBackup {
  const { view, now, busy } = context;
  // The maintenance stays due, and starts again after the restore.
  if (job.kind === "maintenance" && busy.restore.has(job.secretId)) return { ...backup, job: null };
  const reason = findCancelReason(volume, job, context);
  if (reason !== null) return failJob(backup, job, reason, now);
  if (job.phase !== "stopping" || tasksOnVolume(volume, view).length > 0) return backup;
  return { ...backup, job: { ...job, phase: "stopped" } };
}

function findCancelReason(
  volume: ManagedVolume,
  job: BackupJob,
  { view, hasReached }: Context,
): string | null {
  const node = view.table("nodes").get(volume.nodeId ?? "");
  const isReplaced = isClosedForTransfer(volume) || volume.transfer?.kind === "restore";
  if (job.copyId !== volume.copyId || isReplaced) return "the volume was moved or restored";
  if (node === undefined || node.state === "down") return `node ${volume.nodeName} went down`;
  if (volume.state !== "ready") return `the volume is ${volume.state}`;
  if (view.table("secrets").get(job.secretId) === undefined) return "its secret was removed";
  const limitMs = isStoppedForBackup(volume) ? stoppedMsMax : jobMsMax;
  if (hasReached(after(job.phaseStartedAt, limitMs))) {
    return `it did not finish within ${formatGoDuration(limitMs * 1e6)}`;
  }
  // A node of an earlier release does not report that a job is alive.
  const silentAt = after(job.reportedAt ?? job.phaseStartedAt, jobSilenceMsMax);
  if (!hasCurrentNode(volume, view) || !hasReached(silentAt)) return null;
  return `node ${volume.nodeName} reported no progress for ${formatGoDuration(jobSilenceMsMax * 1e6)}`;
}

function hasCurrentNode({ nodeId }: ManagedVolume, view: View): boolean {
  return hasLevel(view.table("nodes").get(nodeId ?? ""), featureLevels.dataSafety);
}
