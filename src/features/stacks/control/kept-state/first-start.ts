/** Finds the volumes whose initialization a deployment has left unfinished. */

import { findDatabase } from "../../../../manager/common/databases.ts";
import { findVolume, servicesUsing } from "../../../../manager/common/task-volumes.ts";
import { adviseOnFirstStart } from "../../../../model/first-start.ts";
import type { Task } from "../../../../model/task.ts";
import { isTerminal } from "../../../../model/task-state.ts";
import type { View } from "../../../../store/types.ts";
import { getStack } from "../../../access/model/user.ts";
import type { Failure } from "../../model/deployment.ts";
import { getWrittenMeta, type StackRevision } from "../../model/revision.ts";
import { findStoredDeployment } from "../deployment/records.ts";
import { listStackRevisions } from "../stack-revisions.ts";

const namedVolumesMax = 10;

/** The next task of such a database skips the initialization, and looks healthy. */
export function hasFailedInitialization(view: View, { status }: Task): boolean {
  const isDatabase = (name: string) => findDatabase(name, view) !== null;
  return status.state === "failed" && status.newVolumes?.some(isDatabase) === true;
}

/** Includes the first starts that are still in progress, because the rollback stops them. */
export function findUnfinishedVolumes(
  view: View,
  revision: StackRevision,
): Pick<Failure, "newVolumes"> {
  const newVolumes = listNewVolumes(listTasksSince(view, revision));
  return newVolumes.length === 0 ? {} : { newVolumes };
}

/** Returns the commands for the stack as it is now, or null. Only the latest revision has the tasks. */
export function adviseOnVolumes(
  view: View,
  revision: StackRevision,
  isLatest: boolean,
): string | null {
  const { stack, rollout } = revision;
  const stored = findStoredDeployment(view, revision);
  const { failure } = stored ?? rollout ?? {};
  // The row for a failure of an earlier release is newer than that failure.
  const meta = (rollout?.failure ? undefined : stored?.meta) ?? getWrittenMeta(revision);
  const tasks = isLatest ? listTasksSince(view, revision) : [];
  // A volume that was created after the failure only has the same name.
  const recorded = (failure?.newVolumes ?? []).filter(
    (name) => (findVolume(view, name)?.meta.createdVersion ?? Infinity) < meta.version,
  );
  const ended = listNewVolumes(tasks.filter(({ status }) => isTerminal(status.state)));
  const volumes = [...new Set([...recorded, ...ended])];
  if (volumes.length === 0) return null;
  const services = volumes
    .flatMap((name) => servicesUsing(name, view))
    .filter(({ spec }) => getStack(spec.labels) === stack);
  return adviseOnFirstStart(volumes, [...new Set(services.map(({ spec }) => spec.name))].sort());
}

/** A corrected file would otherwise converge on the data that the failed deployment has left. */
export function warnAboutFailedStart(view: View, stack: string): readonly string[] {
  const [latest, previous] = listStackRevisions(view, stack).toReversed();
  const failed = latest?.isAbort ? previous : latest;
  const advice = failed === undefined ? null : adviseOnVolumes(view, failed, false);
  return advice === null
    ? []
    : [`revision ${failed?.number} has failed at a first start; ${advice}`];
}

function listTasksSince(view: View, { stack, meta }: StackRevision): Task[] {
  return [...view.table("services").by("stack", stack)]
    .filter(({ spec }) => spec.task.container.mounts.length > 0)
    .flatMap(({ id }) => [...view.table("tasks").by("service", id)])
    .filter((task) => (task.meta.createdVersion ?? 0) > (meta.createdVersion ?? 0));
}

function listNewVolumes(tasks: readonly Task[]): string[] {
  const names = new Set(tasks.flatMap(({ status }) => status.newVolumes ?? []));
  return [...names].sort().slice(0, namedVolumesMax);
}
