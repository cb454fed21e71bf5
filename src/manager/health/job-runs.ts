/** Finds the scheduled runs that a long run keeps from starting, and judges a run that waits or was stopped. */
import { command, say } from "../../lib/advice.ts";
import { type InstantMs, laterInstant } from "../../lib/clock.ts";
import type { Steps } from "../../lib/steps.ts";
import { labelKey, labelText, shoalLabels } from "../../model/labels.ts";
import { nextDueTime, parseSchedule } from "../../model/schedule.ts";
import type { Service } from "../../model/service.ts";
import type { View } from "../../store/types.ts";
import {
  describeRunFailure,
  findRunningMigration,
  findRunWaitReason,
} from "../common/migrations.ts";
import type { Verdict } from "../hooks.ts";

/** The count stops at this number. */
const skippedRunsMax = 1_000;

/** The skipped runs up to the latest one, so that each scheduled time is searched only once. */
const counts = new WeakMap<Service, { count: number; lastAt: InstantMs }>();

/** Returns how many scheduled times have passed since the current run started. It must be active. */
export function* countSkippedRuns(service: Service, now: InstantMs): Steps<number> {
  const { job, spec } = service;
  if (job?.scheduledAt === undefined || job.startedAt === null) return 0;
  const schedule = parseSchedule(spec.labels);
  if (schedule?.overlap !== "skip" || job.timedOutAt !== undefined) return 0;
  let { count, lastAt } = counts.get(service) ?? {
    count: 0,
    lastAt: laterInstant(job.startedAt, job.scheduledAt),
  };
  while (count < skippedRunsMax) {
    const dueAt = nextDueTime(schedule, lastAt, now);
    if (dueAt === null) break;
    [count, lastAt] = [count + 1, dueAt];
    yield;
  }
  counts.set(service, { count, lastAt });
  return count;
}

/** A rollback lets a running migration finish, so its task can still fail afterward. */
export function judgeRestoredJob(
  { id, spec }: Service,
  restoredAt: InstantMs,
  view: View,
): Verdict {
  const advice = say`${command("service update", spec.name, { flags: ["--force"] })} runs the job.`;
  for (const { id: taskId, migration, status } of view.table("tasks").by("service", id)) {
    if (migration === undefined || status.state !== "failed") continue;
    if ((status.appliedAt ?? status.at) <= restoredAt) continue;
    return {
      state: "failed",
      summary: `task ${taskId} has failed after the rollback of its deployment`,
      error: status.error,
      advice: say`Read ${command("service logs", taskId)}, and check what the job has changed. ${advice}`,
    };
  }
  return {
    state: "completed",
    summary: "a rollback has restored the job without running it",
    advice,
  };
}

/** Returns the verdict on a run that waits for an earlier one, has given up that wait or was aborted. */
export function judgeHeldRun(service: Service, view: View): Verdict | null {
  const { job, spec } = service;
  const reason = findRunWaitReason(service);
  const stop = say`${command("service abort", spec.name)} stops it`;
  if (reason !== null) {
    return {
      state: "starting",
      summary: `the run ${reason}`,
      advice: say`Follow that task with ${command("service logs", job?.wait?.taskId, { flags: ["-f"] })}. ${stop}, and ends this run too.`,
    };
  }
  const summary = job?.restoredAt === undefined ? describeRunFailure(service) : null;
  if (summary === null) return null;
  const isRunning = findRunningMigration(view, service)?.desired === "running";
  const first = isRunning
    ? say`That task still runs, and ${stop}`
    : "Check what the job has changed";
  const advice = say`${first}. ${command("service update", spec.name, { flags: ["-d", "--force"] })} runs the job again.`;
  return { state: "failed", summary, advice };
}

/** Adds a timeout or the skipped runs to the verdict on a job. */
export function withOverrun(
  verdict: Verdict,
  { spec, job }: Service,
  skippedRuns: number,
): Verdict {
  const key = labelKey(shoalLabels.timeout, spec.labels);
  if (job?.timedOutAt !== undefined) {
    const timeout = labelText(shoalLabels.timeout, spec.labels);
    return {
      state: "failed",
      summary: `the run was stopped because it exceeded ${key}${timeout ? `=${timeout}` : ""}`,
      advice: say`Read the output of the tasks with ${command("service logs", spec.name)}. ${command("service update", spec.name, { flags: ["-d", "--force"] })} runs the job again.`,
    };
  }
  if (skippedRuns === 0) return verdict;
  const runs = skippedRuns === 1 ? "1 scheduled run was" : `${skippedRuns} scheduled runs were`;
  const summary = say`${verdict.summary}; ${runs} skipped because this run has not ended`;
  if (verdict.state !== "running") return { ...verdict, summary };
  return {
    state: "overdue",
    summary,
    advice: say`If the run hangs, replace it with ${command("service update", spec.name, { flags: ["-d", "--force"] })}. The label ${key} ends such runs automatically.`,
  };
}
