/** Decides the verdict on a service from its rows. */

import { getStack } from "../../features/access/model/user.ts";
import {
  command,
  getText,
  joinAdvice,
  mapText,
  named,
  say,
  toMeaning,
  withCode,
} from "../../lib/advice.ts";
import { after, type InstantMs, laterInstant } from "../../lib/clock.ts";
import type { Steps } from "../../lib/steps.ts";
import { describeBlocked, waitsForBlockedNode } from "../../model/node-conditions.ts";
import { nextDueTime, parseSchedule } from "../../model/schedule.ts";
import { isJob, type Service, type UpdateStatus } from "../../model/service.ts";
import type { ServiceHealth } from "../../model/service-health.ts";
import { isAsleep, readSleep } from "../../model/sleep.ts";
import type { Task } from "../../model/task.ts";
import { adviseOnFailure, describeTask } from "../../model/task-advice.ts";
import { findHoldReason, listHoldCommands } from "../../model/update-reason.ts";
import type { View } from "../../store/types.ts";
import { describeImpossibleConstraint } from "../common/constraints.ts";
import { dependencyWaitReason } from "../common/dependencies.ts";
import {
  adviseOnDiskHold,
  describeDiskHold,
  findDiskHold,
  isPreviousSpecHeld,
} from "../common/disk-hold.ts";
import { stackExpires } from "../common/expiring-stacks.ts";
import { findRemovedFile } from "../common/file-names.ts";
import { findRunningMigration } from "../common/migrations.ts";
import { findMissingPreparation } from "../common/missing-steps.ts";
import { describeHttpErrors, readRollbackErrors } from "../common/update-errors.ts";
import { findRunningStep } from "../common/update-hold.ts";
import type { Verdict } from "../hooks.ts";
import { hooksOf } from "../hooks.ts";
import { describeAbsentData } from "./absent-data.ts";
import { adviseOnCondition } from "./condition-advice.ts";
import {
  adviseOnDependency,
  adviseOnStoppedDependency,
  findBlockedStep,
  judgeFailedRelease,
  judgeWaitingUpdate,
} from "./held-updates.ts";
import { countSkippedRuns, judgeHeldRun, judgeRestoredJob, withOverrun } from "./job-runs.ts";
import { isUnready, surveyTasks, type TaskSurvey } from "./task-survey.ts";

/** How long a verdict is reused while the service and its tasks are unchanged. */
const cacheMs = 1_000;
/** How far ahead the next run of a job is searched. */
const scheduleHorizonMs = 32 * 24 * 60 * 60_000;
/** A reason to wait is a problem only after this time, because most waits are part of a normal start. */
const waitToleranceMs = 10_000;

interface Judgement extends Verdict {
  /** True if the service waits for a blocked node. Its advice then depends on that node. */
  readonly awaitsCondition?: true;
}

const verdicts = new WeakMap<
  Service,
  { stamp: object; lacksSteps: boolean; at: InstantMs; health: ServiceHealth }
>();
const nextRuns = new WeakMap<Service, { from: InstantMs; at: InstantMs | null }>();

/** Returns the verdicts by service ID. */
export function* assessServices(
  services: Iterable<Service>,
  view: View,
  now: InstantMs,
): Steps<ReadonlyMap<string, ServiceHealth>> {
  const found = new Map<string, ServiceHealth>();
  for (const service of [...services]) {
    found.set(service.id, yield* assessService(service, view, now));
    yield;
  }
  return found;
}

export function* assessService(service: Service, view: View, now: InstantMs): Steps<ServiceHealth> {
  const stamp = view.table("tasks").stamp("service", service.id);
  const cached = verdicts.get(service);
  // A restore changes neither the service nor its tasks, and users ask right after it.
  const lacksSteps = findMissingPreparation(service, view)?.volume.state === "ready";
  const isCurrent = cached?.stamp === stamp && cached.lacksSteps === lacksSteps;
  if (isCurrent && Math.abs(now - cached.at) < cacheMs) return cached.health;
  const survey = yield* surveyTasks(service, view, now);
  const { mode } = service.spec;
  const isScheduleOff = stackExpires(view, getStack(service.spec.labels));
  const nextRunAt = isScheduleOff ? null : findNextRun(service, now);
  const wanted = isJob(service.spec)
    ? survey.live
    : mode.kind === "replicated"
      ? Math.max(0, (isAsleep(service) ? 0 : mode.replicas) - survey.completed)
      : survey.live + survey.abandonedSlots;
  const skippedRuns = survey.live > 0 ? yield* countSkippedRuns(service, now) : 0;
  const judgement: Judgement = isJob(service.spec)
    ? withOverrun(
        judgeJob(service, survey, isScheduleOff ? "off" : nextRunAt, view, now),
        service,
        skippedRuns,
      )
    : judgeService(service, survey, wanted, view, now);
  const { awaitsCondition, ...verdict } = withDiskHold(judgement, service, survey);
  const counts = { running: survey.running, wanted, recentFailures: survey.failures };
  const blocked =
    verdict.state === "waiting" ? (survey.blocked ?? findBlockedStep(service, view)) : null;
  const context = { service, blocked, view, now };
  const refined = hooksOf(view, "verdicts").reduce(
    (one: Verdict, hooks) => hooks.refineVerdict?.(one, context) ?? one,
    verdict,
  );
  const condition = awaitsCondition && { advice: adviseOnCondition(survey, context) };
  const advice = blocked && adviseOnDependency(service, blocked, view);
  const advised = withHoldAdvice({ ...refined, ...(advice && { advice }), ...condition }, service);
  const placement = blocked?.status.reason?.kind === "no-suitable-node" && { isUnplaceable: true };
  const loop = wanted > 0 && survey.loopingSlots >= wanted && { areAllLooping: true };
  const countdown = describeNextStart(survey.nextStartAt, now);
  const health = {
    ...toTexts(advised, service),
    ...(countdown !== "" && { lastingSummary: getText(advised.summary).replace(countdown, "") }),
    ...placement,
    ...loop,
    ...counts,
    skippedRuns,
    nextRunAt,
  };
  verdicts.set(service, { stamp, lacksSteps, at: now, health });
  return health;
}

function toTexts({ state, summary, error, advice }: Verdict, { spec }: Service) {
  return {
    state,
    summary: getText(summary),
    error: error == null ? null : getText(error),
    advice: advice == null ? null : getText(advice),
    meaning: toMeaning([named("service", spec.name), error, advice, summary]),
  };
}

/** The hold explains a task or an update that waits. Otherwise it is only mentioned. */
function withDiskHold(judgement: Judgement, service: Service, survey: TaskSurvey): Judgement {
  const hold = findDiskHold(service);
  if (hold === null || judgement.state === "update-failed") return judgement;
  const [error, advice] = [
    withCode("disk-hold", describeDiskHold(hold)),
    adviseOnDiskHold(service.spec.name),
  ];
  const isUpdating = ["updating", "rollback_started"].includes(service.updateStatus?.state ?? "");
  if (survey.blocked?.status.reason?.kind !== "disk-hold" && !isUpdating) {
    return {
      ...judgement,
      summary: say`${judgement.summary}; ${error}`,
      advice: judgement.advice ?? advice,
    };
  }
  const summary = `no task starts on another node, ${survey.running} of ${survey.live} tasks running`;
  return { state: "waiting", summary, error, advice };
}

/** A held update does not replace a task that fails or waits because of an earlier spec. */
function withHoldAdvice(verdict: Verdict, { spec, updateStatus: update }: Service): Verdict {
  if (verdict.state === "held" || update?.state !== "updating") return verdict;
  const reason = findHoldReason(update);
  if (reason?.commands == null) return verdict;
  const commands = listHoldCommands(reason, spec.name);
  const hold = say`The update is held, and the tasks beside the canaries keep their spec until you run ${commands}.`;
  return { ...verdict, advice: verdict.advice == null ? hold : say`${verdict.advice} ${hold}` };
}

function judgeService(
  service: Service,
  survey: TaskSurvey,
  wanted: number,
  view: View,
  now: InstantMs,
): Judgement {
  const { name } = service.spec;
  const { running, abandoned, abandonedSlots, lastFailure, nextStartAt } = survey;
  const count = `${running} of ${wanted} tasks running`;
  const sleep = readSleep(service);
  if (sleep?.phase === "asleep") {
    const absence = describeAbsentData(service, view);
    const outlook =
      absence === null ? "its next client wakes it" : `its next client may wait because ${absence}`;
    return { state: "sleeping", summary: `asleep since ${formatMinute(sleep.since)}; ${outlook}` };
  }
  const update = service.updateStatus;
  if (service.release?.phase === "failed") return judgeFailedRelease(service, count);
  if (update?.state === "paused" || update?.state === "rollback_paused") {
    const subject = update.state === "paused" ? "update" : "rollback";
    const { previousSpec } = service;
    // The previous spec of a rollback is the one that it was meant to leave.
    const canRollBack =
      subject === "update" &&
      previousSpec !== null &&
      findRemovedFile(previousSpec, view) === null &&
      !hasOnlyFailed(service, view);
    const remedy = canRollBack
      ? command("service rollback", name)
      : say`${command("service resume", name)} to try again`;
    return {
      state: "update-failed",
      summary: `the ${subject} is paused after a failure, ${count}`,
      error: describeTask(lastFailure) ?? describeTask(survey.blocked) ?? update.message,
      advice: isPreviousSpecHeld(service)
        ? "Correct the spec and update the service again. Its previous spec has filled a disk, so a rollback would start no task."
        : say`Run ${remedy}, or correct the spec and update the service again.`,
    };
  }
  if (abandoned !== null) {
    return {
      state: "given-up",
      summary: `${describeGivingUp(abandoned, abandonedSlots)}, ${count}`,
      error: describeTask(abandoned),
      advice: say`${adviseOnFailure(abandoned, name)} Then run ${command("service update", name, { flags: ["--force"] })}.`,
    };
  }
  const trouble = findTrouble(name, survey, count, view, now);
  if (trouble !== null) return trouble;
  if (update?.state === "updating" || update?.state === "rollback_started") {
    const hold = findHoldReason(update);
    if (hold !== null) {
      const commands = listHoldCommands(hold, name);
      return {
        state: "held",
        // The summary of a hold without commands contains them.
        summary: mapText(commands, () => `${hold.summary}, ${count}`),
        advice: hold.commands === null ? null : say`Run ${commands}.`,
      };
    }
    if (update.reason?.kind === "waiting") return judgeWaitingUpdate(service, count, view, now);
    const canary = survey.blockedCanary?.status;
    if (canary !== undefined && !isRecent(canary, now)) {
      return {
        state: "waiting",
        summary: `a canary does not become ready, ${count}`,
        error: describeTask(survey.blockedCanary),
        advice: say`Run ${command("service abort", name)}, or correct the spec and update the service again.`,
      };
    }
    const dependency = dependencyWaitReason(service, view);
    if (dependency !== null) {
      const summary = `the update ${dependency}, and the old tasks keep running, ${count}`;
      const advice =
        adviseOnStoppedDependency(service, view) ?? "The update continues when that service runs.";
      return { state: "updating", summary, advice };
    }
    if (service.canary != null)
      return { state: "updating", summary: `${update.message}, ${count}` };
    const subject = update.state === "updating" ? "an update" : "a rollback";
    if (survey.awaitedNode !== null) {
      return {
        state: "waiting",
        summary: `${subject} keeps a running task until its replacement can start, ${count}`,
        error: describeBlocked(survey.awaitedNode),
        awaitsCondition: true,
      };
    }
    return { state: "updating", summary: `${subject} is in progress, ${count}` };
  }
  if (running < wanted && (lastFailure !== null || survey.hasLostNode)) {
    const cause = survey.hasLostNode ? "a node is down" : "a task has ended";
    const summary = `${cause}${describeNextStart(nextStartAt, now)}, ${count}`;
    const advice = survey.hasLostNode ? null : adviseOnFailure(lastFailure, name);
    return { state: "restarting", summary, error: describeTask(lastFailure), advice };
  }
  if (running < wanted) return { state: "starting", summary: count };
  if (wanted === 0) return { state: "stopped", summary: describeIdle(service, survey) };
  const step = findRunningStep(view, service.id);
  const notes = [
    ...(step
      ? [say`release step ${step.id} still runs, and ${command("service abort", name)} stops it`]
      : []),
    ...(update?.state === "rollback_completed" ? [describeRollback(update)] : []),
    ...(survey.failures > 0 ? [describeFailures(survey, now)] : []),
  ];
  const summary = joinAdvice([count, ...notes], "; ");
  return { state: "healthy", summary, error: describeTask(lastFailure) };
}

/** Returns true if the service has earlier revisions, and all of them have failed. */
function hasOnlyFailed({ id }: Service, view: View): boolean {
  const later = [...view.table("serviceRevisions").by("service", id)].filter(
    ({ number }) => number > 1,
  );
  return (
    later.some(({ number }) => number === 2) &&
    later.every(
      ({ previousOutcome }) => previousOutcome === "failed" || previousOutcome === "paused",
    )
  );
}

function judgeJob(
  service: Service,
  survey: TaskSurvey,
  nextRunAt: InstantMs | "off" | null,
  view: View,
  now: InstantMs,
): Judgement {
  const { spec, job, release } = service;
  const { live, completed, abandoned, abandonedSlots } = survey;
  const total =
    spec.mode.kind === "replicated-job"
      ? spec.mode.totalCompletions
      : live + completed + abandonedSlots;
  const count = `${completed} of ${total} tasks completed`;
  const isScheduled = job?.scheduledAt !== undefined;
  const nextRun =
    nextRunAt === "off"
      ? "the schedule is off, because the stack expires"
      : nextRunAt === null
        ? "no run in the next month"
        : `next run ${formatMinute(nextRunAt)}`;
  if (release?.phase === "failed") return judgeFailedRelease(service, count);
  if (release != null && !isScheduled) {
    return { state: "starting", summary: "the job waits for the deployment of its stack" };
  }
  // A task can complete just before its abort reaches it.
  const held = total > 0 && completed >= total ? null : judgeHeldRun(service, view);
  if (held !== null) return held;
  const earlier = live === 0 ? findRunningMigration(view, service) : undefined;
  if (earlier !== undefined) {
    const advice = say`${command("service abort", spec.name)} stops it.`;
    return { state: "running", summary: `task ${earlier.id} still runs`, advice };
  }
  if (job?.restoredAt !== undefined && !isScheduled && live === 0 && completed < total) {
    return judgeRestoredJob(service, job.restoredAt, view);
  }
  if (isScheduled && job.startedAt === null) return { state: "scheduled", summary: nextRun };
  if (live > 0 || completed + abandonedSlots < total) {
    return findTrouble(spec.name, survey, count, view, now) ?? { state: "running", summary: count };
  }
  if (abandoned !== null) {
    return {
      state: "failed",
      summary: `${describeGivingUp(abandoned, abandonedSlots)}, ${count}${isScheduled ? `; ${nextRun}` : ""}`,
      error: describeTask(abandoned),
      advice: say`${adviseOnFailure(abandoned, spec.name)} ${command("service update", spec.name, { flags: ["--force"] })} runs the job again.`,
    };
  }
  return isScheduled
    ? { state: "scheduled", summary: `the last run completed; ${nextRun}` }
    : { state: "completed", summary: count };
}

/** Returns the verdict for a crash loop or a task that cannot start, or null. */
function findTrouble(
  name: string,
  survey: TaskSurvey,
  count: string,
  view: View,
  now: InstantMs,
): Judgement | null {
  const { loopingSlots, lastFailure, blocked, nextStartAt } = survey;
  if (loopingSlots > 0) {
    return {
      state: "crash-loop",
      summary: `${describeFailures(survey, now)}${describeNextStart(nextStartAt, now)}, ${count}`,
      error: describeTask(lastFailure),
      advice: adviseOnFailure(lastFailure, name),
    };
  }
  if (blocked === null) return null;
  if (waitsForBlockedNode(blocked)) {
    const summary = `a task waits for a node with a condition, ${count}`;
    return { state: "waiting", summary, error: describeTask(blocked), awaitsCondition: true };
  }
  if (isUnready(blocked)) return judgeReadiness(name, survey, blocked, now);
  const isUnplaceable = blocked.status.reason?.kind === "no-suitable-node";
  if (!isUnplaceable && isRecent(blocked.status, now)) return null;
  const constraint = isUnplaceable && describeImpossibleConstraint(blocked.spec.placement, view);
  const remedy = constraint ? `Correct the placement or label a node, because ${constraint}. ` : "";
  return {
    state: "waiting",
    summary: `a task cannot ${blocked.status.state === "pending" ? "be placed" : "start"}, ${count}`,
    error: describeTask(blocked),
    advice: isUnplaceable
      ? say`${remedy}Run ${command("service explain", name, { flags: ["--verbose"] })} to see why each node is unsuitable.`
      : "The task continues when the cause of its wait is removed.",
  };
}

/** Most tasks are not ready for a moment after their start, which is no problem. */
function judgeReadiness(
  name: string,
  survey: TaskSurvey,
  task: Task,
  now: InstantMs,
): Judgement | null {
  const { status } = task;
  const { unready, running } = survey;
  if (unready === 0) return null;
  if (status.state !== "running" && isRecent(status, now)) return null;
  const subject = unready === 1 ? "a task runs but is" : `${unready} tasks run but are`;
  return {
    state: "not-ready",
    summary: `${subject} not ready, ${running} of ${survey.live} tasks receive connections`,
    error: describeTask(task),
    advice: say`A task receives connections once its check shoal.ready passes. Read its output with ${command("service logs", name)}.`,
  };
}

/** A status that a wrong clock has dated in the future must not hide a wait until that time. */
function isRecent({ at }: Task["status"], now: InstantMs): boolean {
  return Math.abs(now - at) < waitToleranceMs;
}

function describeFailures(survey: TaskSurvey, now: InstantMs): string {
  const { failures, firstFailureAt, loopingSince } = survey;
  const times = failures === 1 ? "once" : `${failures} times`;
  const minutes = Math.max(1, Math.ceil((now - (firstFailureAt ?? now)) / 60_000));
  // Only the latest failures are recorded, so their period does not show the age of a loop.
  const loopMinutes = Math.floor((now - (loopingSince ?? now)) / 60_000);
  if (loopMinutes <= minutes) return `failed ${times} in ${minutes} min`;
  return `failing for ${formatMinutes(loopMinutes)}, failed ${times} in the last ${minutes} min`;
}

function formatMinutes(minutes: number): string {
  if (minutes < 120) return `${minutes} min`;
  return minutes < 48 * 60
    ? `${Math.floor(minutes / 60)} h`
    : `${Math.floor(minutes / 1_440)} days`;
}

function describeRollback(status: UpdateStatus): string {
  if (status.reason?.kind === "canaries-aborted" || status.wasHeld) return status.message;
  const errors = readRollbackErrors(status);
  return `the last update was rolled back${errors === null ? "" : ` ${describeHttpErrors(errors)}`}`;
}

function describeNextStart(at: InstantMs | null, now: InstantMs): string {
  return at === null ? "" : `, next try in ${Math.ceil((at - now) / 1_000)} s`;
}

function describeGivingUp({ spec: { restart } }: Task, slots: number): string {
  const subject = slots === 1 ? "a task was" : `${slots} tasks were`;
  const attempts = restart?.maxAttempts ?? 0;
  return restart?.condition === "none" || attempts === 0
    ? `${subject} not restarted because of the restart condition`
    : `${subject} given up after ${attempts + 1} tries`;
}

function describeIdle({ spec }: Service, { completed }: TaskSurvey): string {
  if (completed > 0) return "its tasks have finished";
  return spec.mode.kind === "global" ? "no node can run its tasks" : "it is scaled to 0";
}

/** The search steps through the minutes of the matching days, so its result is kept until it has passed. */
function findNextRun(service: Service, clockNow: InstantMs): InstantMs | null {
  // After the clock was set back, the next run is the one that follows the last run.
  const now = laterInstant(clockNow, service.job?.startedAt ?? clockNow);
  const schedule =
    service.job?.scheduledAt === undefined ? null : parseSchedule(service.spec.labels);
  if (schedule === null) return null;
  const cached = nextRuns.get(service);
  const validUntil = cached && (cached.at ?? after(cached.from, 60 * 60_000));
  if (cached !== undefined && cached.from <= now && now < (validUntil ?? 0)) return cached.at;
  const at = nextDueTime(schedule, now, after(now, scheduleHorizonMs));
  nextRuns.set(service, { from: now, at });
  return at;
}

function formatMinute(at: InstantMs): string {
  return `${new Date(at).toISOString().slice(0, 16).replace("T", " ")} UTC`;
}
