/** Describes what a rollback does not undo. */

import { findRunningMigration } from "../../../manager/common/migrations.ts";
import { hasReleaseSteps } from "../../../manager/common/passed-steps.ts";
import { isJob } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { type DeploymentStep, findStackService } from "../control/deployment-steps.ts";
import { matchesRevision } from "../control/service-revisions.ts";
import { listSnapshotsAfter } from "../control/stack-rollback.ts";
import type { StackRevision } from "../model/revision.ts";
import type { DeploymentJson } from "../model/stack-plan.ts";

export function describeKeptData(
  view: View,
  stack: string,
  steps: readonly DeploymentStep[],
  target: StackRevision | null,
): Pick<DeploymentJson, "Snapshots" | "KeptEffects"> {
  const Snapshots = listSnapshotsAfter(view, stack, target?.number ?? 0);
  const KeptEffects = steps.flatMap((step) => {
    const service = findStackService(view, stack, step.name);
    if (step.kind !== "service" || !service || matchesRevision(view, service, step.spec)) return [];
    const isOneTimeJob = isJob(service.spec) && service.job?.scheduledAt === undefined;
    return isOneTimeJob || hasReleaseSteps(service.spec) ? step.name : [];
  });
  return {
    ...(Snapshots.length > 0 && { Snapshots }),
    ...(KeptEffects.length > 0 && { KeptEffects }),
  };
}

/** Warns about running migrations, which continue during a rollback and could change restored data. */
export function warnAboutRunningSteps(view: View, stack: string): string[] {
  return [...view.table("services").by("stack", stack)].flatMap((service) => {
    const { name } = service.spec;
    const task = findRunningMigration(view, service);
    if (task === undefined) return [];
    const subject = task.oneOff ? `release step ${task.id} of service` : `task ${task.id} of job`;
    return `${subject} ${name} keeps running; "shoal service abort ${name}" stops it`;
  });
}
