/** The verdicts on a service whose new version waits, or has failed, before it started a task. */

import { getStack } from "../../features/access/model/user.ts";
import { command, type Message, named, say, withCode } from "../../lib/advice.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { isJob, type Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { describeTask } from "../../model/task-advice.ts";
import type { View } from "../../store/types.ts";
import {
  hasCompleted,
  listAwaitedJobs,
  listDependencies,
  listUnmetDependencies,
  taskWaitReason,
} from "../common/dependencies.ts";
import { dependencyToleranceMs } from "../common/limits.ts";
import { findRunningStep } from "../common/update-hold.ts";
import type { Verdict } from "../hooks.ts";
import { runEndedAt } from "../orchestrator/jobs.ts";

export function judgeFailedRelease({ spec, release }: Service, count: string): Verdict {
  return {
    state: "update-failed",
    summary: `its new version is not allowed to start, ${count}`,
    error: release?.failure == null ? null : withCode("migration-failed", release.failure),
    advice:
      release?.isAtomic === true
        ? say`${command("stack history", getStack(spec.labels) ?? "")} names the cause. Correct it, and deploy the stack again.`
        : release?.failedDependencies !== undefined
          ? "Correct the migration of that dependency, and deploy both services again."
          : say`Read the output of its steps with ${command("service logs", spec.name)}, correct the cause, and deploy it again.`,
  };
}

/** Returns the release step that cannot be placed or prepared for a stated reason, or null. */
export function findBlockedStep({ release }: Service, view: View): Task | null {
  const task = view.table("tasks").get(release?.task?.id ?? "");
  if (task === undefined || task.status.error === null) return null;
  const { state } = task.status;
  const isOnNode = state === "preparing" && taskWaitReason(task, view) === null;
  return state === "pending" || isOnNode ? task : null;
}

export function judgeWaitingUpdate(
  service: Service,
  count: string,
  view: View,
  now: InstantMs,
): Verdict {
  const { id, spec, release, updateStatus: status } = service;
  const summary = `its ${status?.message}, ${count}`;
  const step = findRunningStep(view, id);
  if (step !== undefined) {
    const advice = say`Follow the step with ${command("service logs", step.id, { flags: ["-f"] })}. ${command("service abort", spec.name)} stops it.`;
    return { state: "updating", summary, advice };
  }
  const blocked = findBlockedStep(service, view)?.status;
  if (blocked !== undefined && Math.abs(now - blocked.at) >= dependencyToleranceMs) {
    return {
      state: "waiting",
      summary: `a release step cannot ${blocked.state === "pending" ? "be placed" : "start"}, ${count}`,
      error: describeTask(findBlockedStep(service, view)),
      advice: say`The step continues when the cause of its wait is removed. ${command("service abort", spec.name)} ends the update.`,
    };
  }
  const failedJob = listAwaitedJobs(service, view).find((job) => hasFailedToComplete(job, view));
  // Release steps have a timeout, and so has a job that is still running.
  const isBusy = release != null || (failedJob === undefined && isAnyBusy(service, view));
  const isRecent = Math.abs(now - (status?.startedAt ?? now)) < dependencyToleranceMs;
  if (failedJob === undefined && (isBusy || isRecent)) return { state: "updating", summary };
  const remedy =
    failedJob === undefined
      ? (adviseOnStoppedDependency(service, view) ?? "The update continues when that service runs.")
      : `Job ${failedJob.spec.name} has not succeeded, so correct it and deploy again.`;
  const advice = say`${remedy} The old tasks keep running, and ${command("service rollback", spec.name)} takes the update back.`;
  return { state: "held", summary, advice };
}

/** Returns advice if the task waits for a job that has ended or a release that has failed, or null. */
export function adviseOnDependency(service: Service, task: Task, view: View): Message | null {
  const reason = taskWaitReason(task, view);
  if (reason === null || reason !== task.status.error) return null;
  if (task.hasVersionRun) return "Its version has run before, so the task then starts by itself.";
  const stuck =
    listAwaitedJobs(service, view).find((job) => hasFailedToComplete(job, view)) ??
    listDependencies(service, view).find(({ release }) => release?.phase === "failed");
  if (stuck === undefined) return adviseOnStoppedDependency(service, view);
  return say`The wait does not end by itself. Run ${command("service explain", stuck.spec.name)} for the next step.`;
}

/** Returns advice if the service waits for one that is scaled to 0, or null. */
export function adviseOnStoppedDependency(service: Service, view: View): Message | null {
  const stopped = listUnmetDependencies(service, view).find(
    ({ spec: { mode } }) => mode.kind === "replicated" && mode.replicas === 0,
  );
  if (stopped === undefined) return null;
  const { name } = stopped.spec;
  const start = command("service scale", null, { rest: [`${name}=1`] });
  const advice = say`Service ${named("service", name)} is scaled to 0. Start it with ${start}, or remove it from depends_on.`;
  return withCode("dependency-stopped", advice);
}

function hasFailedToComplete(job: Service, view: View): boolean {
  return (
    isJob(job.spec) && !job.release && !hasCompleted(job, view) && runEndedAt(job, view) !== null
  );
}

function isAnyBusy(service: Service, view: View): boolean {
  return (
    listAwaitedJobs(service, view).some((job) => !hasCompleted(job, view)) ||
    listDependencies(service, view).some(({ release }) => release && release.phase !== "failed")
  );
}
