/** Judges what has become of the spec that a revision gave a service. */

import type { InstantMs } from "../../../lib/clock.ts";
import { isVersionAdmitted } from "../../../manager/common/dependencies.ts";
import { isDirty } from "../../../manager/common/dirty.ts";
import { isLive } from "../../../manager/common/slots.ts";
import { hasOutdatedTasks } from "../../../manager/control/rollback-target.ts";
import { endedAt, isOwnFailure } from "../../../manager/orchestrator/restart.ts";
import { isJob, type Service } from "../../../model/service.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import { isFailure } from "../../../scheduler/node-view.ts";
import type { View } from "../../../store/types.ts";
import type { RevisionOutcome } from "../model/revision.ts";
import { stableMsMin } from "../model/rollout.ts";

/** A task that fails after this time has worked, so its spec is not to blame. */
const provenMs = 60_000;

/** Returns the outcome of the service's current spec. */
export function judgeCurrentSpec(view: View, service: Service, now: InstantMs): RevisionOutcome {
  const state = service.updateStatus?.state;
  if (service.release != null) return service.release.phase === "failed" ? "failed" : "updating";
  if (state === "paused" || state === "rollback_paused") return "paused";
  if (state === "updating" || state === "rollback_started") return "updating";
  // The leader has not begun the update yet.
  if (state === undefined && !isJob(service.spec) && hasOutdatedTasks(view, service)) {
    return "updating";
  }
  if (hasNeverWorked(view, service, now)) return "failed";
  return isWaitingToBegin(view, service) ? "updating" : "deployed";
}

/** Returns whether the first tasks of a version still wait for a job or for release steps. */
function isWaitingToBegin(view: View, service: Service): boolean {
  if (isJob(service.spec) || isVersionAdmitted(service, view)) return false;
  return [...view.table("tasks").by("service", service.id)].some(isLive);
}

/** Returns whether tasks of the current spec have failed or fit on no node, and none has worked. */
function hasNeverWorked(view: View, service: Service, now: InstantMs): boolean {
  // The runs of a scheduled job do not belong to a deployment, and a rollback starts none.
  if (service.job?.scheduledAt !== undefined || service.job?.restoredAt !== undefined) return false;
  const tasks = [...view.table("tasks").by("service", service.id)].filter(
    (task) =>
      task.desired !== "remove" &&
      task.jobIteration === service.job?.iteration &&
      !isDirty(task, service, view),
  );
  const failed = tasks.filter((task) => hasFailed(task, service));
  if (failed.length === 0 && !tasks.some(isUnplaceable)) return false;
  const runMs = (task: Task) => {
    const end = isTerminal(task.status.state) ? endedAt(task) : now;
    return end - (task.runningAt ?? end);
  };
  const longestFailedMs = failed.reduce((longest, task) => Math.max(longest, runMs(task)), 0);
  const stableMs = failed.length === 0 ? 0 : Math.max(stableMsMin, 2 * longestFailedMs);
  const hasWorked = (task: Task) => {
    if (task.status.state === "complete" && !hasFailed(task, service)) return true;
    if (isJob(service.spec)) return !isTerminal(task.desired) && !isUnplaceable(task);
    return runMs(task) > Math.min(provenMs, stableMs);
  };
  return !tasks.some(hasWorked);
}

/** An exit with code 0 is a failure of a task that is meant to keep running. */
function hasFailed(task: Task, { spec }: Service): boolean {
  const keepsRunning = !isJob(spec) && (spec.task.restart?.condition ?? "any") === "any";
  return keepsRunning ? isOwnFailure(task) || task.status.state === "complete" : isFailure(task);
}

function isUnplaceable({ status, desired }: Task): boolean {
  return !isTerminal(desired) && status.reason?.kind === "no-suitable-node";
}
