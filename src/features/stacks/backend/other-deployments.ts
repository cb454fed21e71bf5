/** Tells a user about the deployment of the same stack that is still in progress. */

import type { InstantMs } from "../../../lib/clock.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { findRunningMigration } from "../../../manager/common/migrations.ts";
import type { View } from "../../../store/types.ts";
import { judgeMembers, toJudgeContext } from "../control/deployment/members.ts";
import { readDeployment } from "../control/deployment/records.ts";
import { listStackRevisions } from "../control/stack-revisions.ts";
import { isAtomic, isWriting } from "../model/deployment.ts";
import { describeAuthor } from "../model/revision-source.ts";

export function warnAboutOtherDeployment(view: View, stack: string, now: InstantMs): string[] {
  const revision = listStackRevisions(view, stack).at(-1);
  const deployment = revision && readDeployment(view, revision, now);
  if (revision === undefined || deployment?.result !== null || deployment.failure !== null)
    return [];
  const migrating = [...view.table("services").by("stack", stack)]
    .filter((service) => findRunningMigration(view, service) !== undefined)
    .map(({ spec }) => spec.name);
  const isUnfinished = () =>
    runToCompletion(judgeMembers(toJudgeContext(view, deployment, now), deployment)).some(
      ({ verdict }) => ["waiting", "rolling", "held"].includes(verdict.state),
    );
  if (!isAtomic(deployment) && !isWriting(deployment) && migrating.length === 0 && !isUnfinished())
    return [];
  const wait =
    migrating.length > 0
      ? `, but first waits for the migration of ${migrating.join(", ")} to end`
      : "";
  return [
    `revision ${revision.number} by ${describeAuthor(revision)} is still being deployed; this deployment replaces it${wait}`,
  ];
}
