/**
 * The controller that starts backups and the weekly prune and check. A repository has one job at a
 * time, because restic locks it exclusively to change or remove snapshots.
 */
import { after, type InstantMs } from "../../lib/clock.ts";
import { formatGoDuration } from "../../lib/format-duration.ts";
import type { Random } from "../../lib/random.ts";
import type { Steps } from "../../lib/steps.ts";
import { type BackupPolicy, nextBackupTime, readBackupPolicy } from "../../model/backup-policy.ts";
import { isClosedForTransfer, type ManagedVolume } from "../../model/managed-volume.ts";
import {
  type BackupJob,
  isStoppedForBackup,
  type VolumeBackup,
} from "../../model/volume-backup.ts";
import { updateRow } from "../../store/actions.ts";
import type { Change, View } from "../../store/types.ts";
import { type Controller, type Decision, inSteps } from "../controller.ts";
import { DecisionBuilder } from "../orchestrator/rows.ts";
import { isInFuture } from "../orchestrator/slots.ts";
import { tasksOnVolume } from "../volumes/lookup.ts";
import { computeOverdueTime, failJob, findSecret } from "./jobs.ts";
import { jobMsMax, maintenanceIntervalMs, maintenanceRetryMs, stoppedMsMax } from "./limits.ts";
import { describeMissingSecret, findBackupObstacle, findSecretProblem } from "./status.ts";

const controllerKey = "backups";

export const backupController: Controller = {
  name: "backups",
  keysForChange: (change, view) =>
    view.table("volumes").size > 0 && isRelevantChange(change) ? [controllerKey] : [],
  keysAtStart: (view) => (view.table("volumes").size > 0 ? [controllerKey] : []),
  ...inSteps((_key, view, now, random) => decide(view, now, random)),
};

interface Context {
  readonly view: View;
  readonly now: InstantMs;
  readonly random: Random;
  /** The IDs of the secrets whose repositories have a job or a restore. */
  readonly busySecretIds: Set<string>;
  /** The time of the latest successful prune and check, by secret ID and node ID. */
  readonly maintainedAt: ReadonlyMap<string, InstantMs>;
  /** Returns true if the time has come. Otherwise, the controller runs again at that time. */
  readonly hasReached: (at: InstantMs | null) => boolean;
}

function isRelevantChange({ table, before, after }: Change): boolean {
  if (table === "tasks") return ((after ?? before)?.spec.container.mounts.length ?? 0) > 0;
  return table === "volumes" || table === "nodes" || table === "secrets";
}

function* decide(view: View, now: InstantMs, random: Random): Steps<Decision> {
  const builder = new DecisionBuilder();
  const volumes = [...view.table("volumes").all()];
  const busySecretIds = new Set<string>();
  const maintainedAt = new Map<string, InstantMs>();
  for (const { backup, transfer, nodeId } of volumes) {
    if (backup?.job != null) busySecretIds.add(backup.job.secretId);
    if (transfer?.restore !== undefined) busySecretIds.add(transfer.restore.secretId);
    if (backup?.last == null || backup.maintenance.error !== null) continue;
    const key = `${backup.last.secretId}/${nodeId}`;
    const { at } = backup.maintenance;
    if (backup.maintenance.hasRun && at > (maintainedAt.get(key) ?? 0)) maintainedAt.set(key, at);
  }
  const hasReached = (at: InstantMs | null) => {
    if (at !== null && at > now) builder.requeueAt(at);
    return at !== null && at <= now;
  };
  const context = { view, now, random, busySecretIds, maintainedAt, hasReached };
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
  if (policy === null) return undefined;
  if (backup?.schedule !== policy.schedule || isInFuture(backup.scheduledAt, now)) {
    return withSchedule(backup, policy.schedule, now);
  }
  return backup.job === null
    ? startJob(volume, backup, policy, context)
    : superviseJob(volume, backup, backup.job, context);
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

function startJob(
  volume: ManagedVolume,
  backup: VolumeBackup,
  { secretName, mode }: BackupPolicy,
  context: Context,
): VolumeBackup {
  const { view, now, random, busySecretIds, hasReached } = context;
  const { requestId, failure } = backup;
  const isScheduled = hasReached(backup.dueAt) || hasReached(failure?.retryAt ?? null);
  const isWanted = isScheduled || requestId !== null;
  const secret = findSecret(view, secretName);
  if (!isWanted && !needsMaintenance(volume, backup, secret?.id, context)) return backup;
  if (secret !== undefined && busySecretIds.has(secret.id)) return backup;
  const obstacle = findBackupObstacle(volume, view) ?? findSecretProblem(view, secretName);
  // A scheduled backup stays due until it can run, but a user's request fails.
  if (obstacle !== null || secret === undefined) {
    if (requestId === null) return backup;
    const request = { id: requestId, kind: "backup", isScheduled: false } as const;
    const reason = obstacle ?? describeMissingSecret(secretName);
    return failJob({ ...backup, requestId: null }, request, reason, now);
  }
  busySecretIds.add(secret.id);
  const job: BackupJob = {
    id: requestId ?? random.id(),
    kind: isWanted ? "backup" : "maintenance",
    secretId: secret.id,
    copyId: volume.copyId,
    mode,
    isScheduled,
    phase: "running",
    phaseStartedAt: now,
    progress: null,
  };
  if (!isWanted) return { ...backup, job };
  const dueAt = nextBackupTime(backup.schedule, now);
  return { ...backup, job, requestId: null, scheduledAt: now, dueAt };
}

/** Volumes share a prune and check only on one node, because a directory may differ between nodes. */
function needsMaintenance(
  { nodeId }: ManagedVolume,
  { last, maintenance }: VolumeBackup,
  secretId: string | undefined,
  { maintainedAt, hasReached }: Context,
): boolean {
  if (last === null || last.secretId !== secretId) return false;
  if (maintenance.error !== null) {
    // A later successful backup shows that the repository is reachable again.
    return last.snapshot.time > after(maintenance.at, maintenanceRetryMs);
  }
  const latest = Math.max(maintenance.at, maintainedAt.get(`${secretId}/${nodeId}`) ?? 0);
  return hasReached(after(latest as InstantMs, maintenanceIntervalMs));
}

function superviseJob(
  volume: ManagedVolume,
  backup: VolumeBackup,
  job: BackupJob,
  context: Context,
): VolumeBackup {
  const { view, now } = context;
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
  return hasReached(after(job.phaseStartedAt, limitMs))
    ? `it did not finish within ${formatGoDuration(limitMs * 1e6)}`
    : null;
}
