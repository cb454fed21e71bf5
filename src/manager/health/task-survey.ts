/** Summarizes the task rows of a service for its verdict. */
import type { InstantMs } from "../../lib/clock.ts";
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import type { Node } from "../../model/node.ts";
import { isJob, type Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { isFailure } from "../../scheduler/node-view.ts";
import type { View } from "../../store/types.ts";
import { isDirty } from "../common/dirty.ts";
import { recentFailureMs } from "../common/limits.ts";
import { groupBySlot, type Slot } from "../common/slots.ts";
import { TaskCache } from "../common/task-cache.ts";
import { findAwaitedNode, hasBlockedNodes } from "../orchestrator/blocked-slots.ts";
import { takeCensus } from "../orchestrator/census.ts";
import { endedAt, isFinished, isOwnFailure } from "../orchestrator/restart.ts";

/** The number of recent failures from which a slot is in a crash loop. */
const loopFailuresMin = 3;
/** A crash loop has ended once its task has run for this long, and for twice as long as any before it. */
const stableMsMin = 60_000;

export interface TaskSurvey {
  /** The slots that have a task which should run. */
  live: number;
  running: number;
  completed: number;
  /** A live task that reports why it cannot continue. */
  blocked: Task | null;
  /** A canary that waits with a reason. */
  blockedCanary: Task | null;
  /** The number of slots whose task fails its readiness check. */
  unready: number;
  /** The most recent failure in a slot that the restart policy has given up, and the number of such slots. */
  abandoned: Task | null;
  abandonedSlots: number;
  loopingSlots: number;
  /** When the oldest crash loop began. It can be long before `firstFailureAt`. */
  loopingSince: InstantMs | null;
  /** The number of recent failures, the time of the first one, and the task of the last one. */
  failures: number;
  firstFailureAt: InstantMs | null;
  lastFailure: Task | null;
  /** The earliest time at which a task leaves its restart delay. */
  nextStartAt: InstantMs | null;
  /** True if a task that is not running replaces one on a silent node. */
  hasLostNode: boolean;
  /** A blocked node for which the update waits. */
  awaitedNode: Node | null;
}

/** The surveys that the passing of time cannot change. */
const settledSurveys = new TaskCache<TaskSurvey>();

export function* surveyTasks(service: Service, view: View, now: InstantMs): Steps<TaskSurvey> {
  const cached = settledSurveys.get(service, view);
  if (cached !== undefined) return cached;
  const state = service.updateStatus?.state;
  const isUpdating = state === "updating" || state === "rollback_started";
  // The update of any slot may wait for a blocked node.
  const census = isUpdating && hasBlockedNodes(view) ? null : yield* takeCensus(service, view, now);
  const readTasks = () => census?.tasks ?? view.table("tasks").by("service", service.id);
  const survey: TaskSurvey = {
    live: census?.settledCount ?? 0,
    running: census?.settledCount ?? 0,
    completed: 0,
    blocked: null,
    blockedCanary: null,
    abandoned: null,
    abandonedSlots: 0,
    unready: 0,
    loopingSlots: 0,
    loopingSince: null,
    failures: 0,
    firstFailureAt: null,
    lastFailure: null,
    nextStartAt: null,
    hasLostNode: false,
    awaitedNode: null,
  };
  const slots = yield* groupBySlot(currentRun(service, readTasks()));
  yield* eachInSteps(slots.values(), (slot) => {
    const serving = slot.live.find((task) => isServing(task, view));
    if (serving !== undefined) survey.running += 1;
    if (slot.live.length > 0) noteLiveSlot(survey, slot, serving, now);
    else noteEndedSlot(survey, slot, service, view);
    if (slot.tasks.length > 1 || slot.live[0]?.pastFailures !== undefined) {
      noteFailures(survey, slot, service, view, now);
    }
  });
  if (service.canary != null) survey.blockedCanary = yield* findBlockedCanary(readTasks());
  if (isUpdating) {
    survey.awaitedNode = yield* findAwaitedNode(service, slots.values(), view, now);
  } else if (survey.failures === 0 && survey.running === survey.live && !survey.nextStartAt) {
    settledSurveys.set(service, view, survey);
  }
  return survey;
}

function* findBlockedCanary(tasks: Iterable<Task>): Steps<Task | null> {
  let blocked: Task | null = null;
  yield* eachInSteps(tasks, (task) => {
    const isLive = !isTerminal(task.desired) && !isTerminal(task.status.state);
    if (task.isCanary === true && isLive && task.status.error) blocked ??= task;
  });
  return blocked;
}

function* currentRun({ job }: Service, tasks: Iterable<Task>): Iterable<Task> {
  for (const task of tasks) {
    const isReplica = task.desired !== "remove" && task.isCanary !== true;
    if (isReplica && task.jobIteration === job?.iteration) yield task;
  }
}

function isServing({ status, desired, nodeId }: Task, view: View): boolean {
  const isUp = view.table("nodes").get(nodeId ?? "")?.state !== "down";
  return status.state === "running" && status.isUnready !== true && desired === "running" && isUp;
}

function noteLiveSlot(
  survey: TaskSurvey,
  { live, suspended }: Slot,
  serving: Task | undefined,
  now: InstantMs,
): void {
  survey.live += 1;
  for (const task of live) {
    const { status, startNotBefore } = task;
    if (task === serving) continue;
    if (status.error && !isTerminal(status.state)) {
      // A task that cannot run at all is the more urgent one.
      if (survey.blocked === null || isUnready(survey.blocked)) survey.blocked = task;
    }
    if (startNotBefore !== null && startNotBefore > now) {
      survey.nextStartAt = earliest(survey.nextStartAt, startNotBefore);
    }
  }
  if (serving === undefined && live.some(isUnready)) survey.unready += 1;
  survey.hasLostNode ||= serving === undefined && suspended.length > 0;
}

function noteEndedSlot(survey: TaskSurvey, slot: Slot, service: Service, view: View): void {
  const { newest, tasks } = slot;
  const isJobDone = isJob(service.spec) && tasks.some(({ status }) => status.state === "complete");
  if (isJobDone) survey.completed += 1;
  if (isJobDone || newest === null || !isFinished(slot)) return;
  // A global service has no task on a node that it has left.
  const node = view.table("nodes").get(newest.nodeId ?? "");
  if (slot.number === 0 && (!isFailure(newest) || node?.state !== "ready")) return;
  const wasAskedToFinish = (newest.spec.restart?.condition ?? "any") !== "any";
  if (newest.status.state === "complete" && wasAskedToFinish) {
    survey.completed += 1;
    return;
  }
  survey.abandonedSlots += 1;
  survey.abandoned = latest(survey.abandoned, newest);
}

function noteFailures(
  survey: TaskSurvey,
  { tasks, live }: Slot,
  service: Service,
  view: View,
  now: InstantMs,
): void {
  const isRecent = (at: InstantMs) => now - at < recentFailureMs;
  // A service's task that exits with code 0 and is restarted is in a loop as well.
  const hasExited = (task: Task) =>
    isOwnFailure(task) || (task.status.state === "complete" && !isJob(service.spec));
  const failed = tasks.filter(
    (task) => hasExited(task) && isRecent(endedAt(task)) && !isDirty(task, service, view),
  );
  // The task history is short, but each task also carries the times of earlier failures.
  const inherited = tasks.flatMap((task) =>
    isDirty(task, service, view) ? [] : (task.pastFailures ?? []).map(({ at }) => at),
  );
  const times = new Set([...failed.map(endedAt), ...inherited.filter(isRecent)]);
  for (const at of times) survey.firstFailureAt = earliest(survey.firstFailureAt, at);
  for (const task of failed) survey.lastFailure = latest(survey.lastFailure, task);
  survey.failures += times.size;
  const runTimesMs = failed.map((task) => 2 * (endedAt(task) - (task.runningAt ?? endedAt(task))));
  const stableMs = runTimesMs.reduce((longest, ms) => Math.max(longest, ms), stableMsMin);
  // A task that has worked since the failures counts, even if it has then moved or lost its node.
  const hasRecovered = tasks.some((task) => {
    const end = task.status.state === "running" ? now : endedAt(task);
    return task.meta.createdAt >= Math.max(...times) && end - (task.runningAt ?? end) > stableMs;
  });
  if (times.size < loopFailuresMin || live.length === 0 || hasRecovered) return;
  survey.loopingSlots += 1;
  for (const { failingSince } of live) {
    if (failingSince !== undefined)
      survey.loopingSince = earliest(survey.loopingSince, failingSince);
  }
}

export function isUnready({ status }: Task): boolean {
  return status.reason?.kind === "not-ready" || status.reason?.kind === "wrong-port";
}

function earliest(current: InstantMs | null, at: InstantMs): InstantMs {
  return current === null || at < current ? at : current;
}

function latest(current: Task | null, task: Task): Task {
  return current === null || endedAt(task) >= endedAt(current) ? task : current;
}
