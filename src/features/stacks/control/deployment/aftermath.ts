/** Describes what has happened to a deployment after its result, which never changes. */

import type { InstantMs } from "../../../../lib/clock.ts";
import { withOneOffTasks } from "../../../../manager/common/all-tasks.ts";
import { isOwnFailure } from "../../../../manager/orchestrator/restart.ts";
import { compareAge, type Task } from "../../../../model/task.ts";
import type { View } from "../../../../store/types.ts";
import { type Deployment, getOutcome, type RevisionOutcome } from "../../model/deployment.ts";
import type { StackRevision } from "../../model/revision.ts";
import { findStackService } from "../deployment-steps.ts";
import { readDeployment } from "./records.ts";

/** Returns true if `next` is a rollback or an abort that leaves `revision`, and does not repeat it. */
export function isUndoneBy(
  revision: Pick<StackRevision, "number" | "rollbackTo">,
  next: Pick<StackRevision, "rollbackTo" | "isAbort">,
): boolean {
  if (next.rollbackTo === null) return next.isAbort === true;
  return next.rollbackTo !== revision.number && next.rollbackTo !== revision.rollbackTo;
}

/** Says how far `rollback` has come. It returns null if that only repeats `outcome`. */
export function describeUndoing(
  view: View,
  outcome: RevisionOutcome,
  rollback: StackRevision,
  now: InstantMs,
): string | null {
  const state = getOutcome(readDeployment(view, rollback, now));
  const name = `revision ${rollback.number}`;
  if (state === "deployed") return outcome === "rolled back" ? null : `undone by ${name}`;
  if (state === "updating") return outcome === "rolled back" ? null : `${name} is undoing it`;
  const verb =
    state === "failed" ? "has" : ["failing", "paused", "incomplete"].includes(state) ? "is" : "was";
  return `${name} began to undo it, but ${verb} ${state}`;
}

/**
 * Names a migration that has outlasted its deployment and then failed. Its task is the only record
 * of that. The text has no error of a node, so viewers may read it.
 */
export function describeLateFailure(
  view: View,
  { subject, members, startIndex, result, failure }: Deployment,
): string | null {
  if (result === null || result.outcome === "deployed" || failure !== null) return null;
  const isOwn = ({ meta, oneOff, migration }: Task) => {
    const index = meta.createdVersion ?? 0;
    const isMigration = oneOff?.kind === "step" || migration !== undefined;
    return isMigration && index > startIndex && index <= result.index;
  };
  for (const { name } of members) {
    const id = findStackService(view, subject.id, name)?.id ?? "";
    const task = [...withOneOffTasks(view, id)].filter(isOwn).sort(compareAge).at(-1);
    if (task === undefined || !isOwnFailure(task)) continue;
    const { oneOff, status } = task;
    if ((status.appliedAt ?? status.at) < result.endedAt) continue;
    const run =
      oneOff?.kind === "step" ? `release step ${oneOff.number} of service ${name}` : `job ${name}`;
    const code = status.exitCode ? ` with exit code ${status.exitCode}` : "";
    return `its ${run} (task ${task.id}) failed later${code}`;
  }
  return null;
}
