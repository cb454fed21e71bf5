/** Decides which tasks do not start yet during a restore, and never in a drill. */
import { isDrill } from "../../../manager/common/lookup.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import type { PlacementPass } from "../../../manager/hooks.ts";
import type { TaskSpec } from "../../../model/task.ts";
import { writableExternalMounts } from "../../../model/task-volumes.ts";
import type { View } from "../../../store/types.ts";
import { getBackupState } from "./lookup.ts";

const joiningText =
  'the swarm is being restored, and tasks start when all servers have joined; if "shoal swarm create" was interrupted, run it again';

export function createRestorePass(view: View): PlacementPass {
  const { restore } = getBackupState(view);
  const isDrillSwarm = isDrill(view);
  if (restore === null && !isDrillSwarm) return {};
  const isRestoring = restore?.plan.volumes.some(({ name }) => isBeingRestored(name, view));
  return {
    prepare(task) {
      if (restore?.isJoining === true) return joiningText;
      const isJob = task.jobIteration !== undefined;
      const exclusion = isDrillSwarm ? findDrillExclusion(task.spec, isJob) : null;
      // A job that is due would fail without its database, and may not be tried again.
      const wait = isJob && isRestoring ? "jobs start when the swarm's volumes are restored" : null;
      return exclusion ?? wait ?? task;
    },
  };
}

/** Returns why a drill does not start the task, or null. */
export function findDrillExclusion({ container }: TaskSpec, isJob: boolean): string | null {
  if (isJob) return "a drill runs no jobs";
  const [source] = writableExternalMounts(container);
  if (source === undefined) return null;
  return `a drill starts no task that can write to ${source}, which the original swarm may use too`;
}

/** Only the first data of a volume counts, because a later restore is an ordinary one. */
export function isBeingRestored(name: string, view: View): boolean {
  const volume = findVolume(view, name);
  return volume?.nodeId === null && volume.transfer !== null;
}

export function restoreWarnings(view: View): readonly string[] {
  if (getBackupState(view).restore?.isJoining === true) return [`WARNING: ${joiningText}`];
  if (!isDrill(view)) return [];
  return [
    "WARNING: this swarm is a drill. It runs no jobs, orders no certificates and makes no backups",
  ];
}
