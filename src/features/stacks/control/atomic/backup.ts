/** Backs up the volumes of a stack before the steps of an atomic deployment, and records the snapshots. */
import { after } from "../../../../lib/clock.ts";
import { ShoalError } from "../../../../lib/errors.ts";
import { findVolume } from "../../../../manager/common/task-volumes.ts";
import type { ActionGroup } from "../../../../store/types.ts";
import { requestBackup } from "../../../volumes/control/backups/requests.ts";
import { findBackupObstacle } from "../../../volumes/control/backups/status.ts";
import { type Backup, backupPhaseMsMax, type Failure, getPhase } from "../../model/deployment.ts";
import { saveDeployment } from "../deployment/records.ts";
import type { AtomicContext, PhaseResult } from "./context.ts";

export function backUpVolumes(context: AtomicContext): PhaseResult {
  const { deployment, atomic, view, now, builder } = context;
  const open = atomic.backups.filter(({ snapshotId }) => snapshotId === null);
  if (open.length === 0) return "done";
  const writes: ActionGroup[number][] = [];
  const changed = new Map<Backup, Backup>();
  for (const backup of open) {
    const next =
      after(getPhase(deployment).startedAt, backupPhaseMsMax) <= now
        ? fail(backup, `it did not finish within ${backupPhaseMsMax / 3_600_000} hours`)
        : advance(context, backup, writes);
    if ("message" in next) return next;
    if (next !== backup) changed.set(backup, next);
  }
  const backups = atomic.backups.map((backup) => changed.get(backup) ?? backup);
  if (changed.size > 0) {
    builder.add([
      ...writes,
      ...saveDeployment(view, deployment, { atomic: { ...atomic, backups } }),
    ]);
  }
  return "waiting";
}

function advance(
  { view, now, random }: AtomicContext,
  backup: Backup,
  writes: ActionGroup[number][],
): Backup | Failure {
  const { jobId } = backup;
  const volume = findVolume(view, backup.volume);
  const state = volume?.backup;
  if (volume !== undefined && state !== undefined && jobId !== null) {
    if (state.last?.jobId === jobId) return { ...backup, snapshotId: state.last.snapshot.id };
    if (state.failure?.jobId === jobId) return fail(backup, state.failure.reason);
    if (state.job?.id === jobId) return backup;
    if (state.requestId === jobId) {
      const obstacle = findBackupObstacle(volume, view);
      return obstacle === null ? backup : fail(backup, obstacle);
    }
  }
  // A backup is also requested again if the volume has recorded a later one in its place.
  try {
    const request = requestBackup(view, backup.volume, now, random);
    writes.push(...request.group);
    return { ...backup, jobId: request.jobId };
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return fail(backup, error.message);
  }
}

function fail({ volume }: Backup, error: string): Failure {
  return { message: `the backup of volume ${volume} has failed`, code: "backup-failed", error };
}
