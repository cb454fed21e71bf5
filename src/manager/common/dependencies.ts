/** Checks whether the dependencies of a service are satisfied. */

import { type Dependency, parseDependencies } from "../../model/depends-on.ts";
import { featureLevels } from "../../model/feature-level.ts";
import { labelText, shoalLabels } from "../../model/labels.ts";
import type { FailedSteps, Release } from "../../model/release.ts";
import { scheduleLabel } from "../../model/schedule.ts";
import { isJob, type Service } from "../../model/service.ts";
import { isAsleep } from "../../model/sleep.ts";
import { isEquivalentSpec, withScale } from "../../model/spec-comparison.ts";
import type { Labels } from "../../model/stored.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { Change, View } from "../../store/types.ts";
import { changesManagerLevel, ignoresKeptSteps } from "../earlier-releases/failed-steps.ts";
import { isDirty } from "./dirty.ts";
import { managersHaveLevel } from "./feature-levels.ts";
import { dependencyWaitMsMax } from "./limits.ts";
import { isLive, serviceSlots } from "./slots.ts";

/**
 * Returns why a task of the service's spec must not start yet, or null. A version that is admitted
 * waits only for services to run.
 */
export function dependencyWaitReason(service: Service, view: View): string | null {
  if (!hasDependencies(service)) return null;
  return remember(reasonCache, view, service, () => {
    const gate = isVersionAdmitted(service, view) ? null : service;
    return findWaitReason(parseDependencies(service.spec.labels), gate, view);
  });
}

/** Returns why this task must not start yet. An old version does not wait for a dependency that only the new one has. */
export function taskWaitReason(task: Task, view: View): string | null {
  const reason = findTaskWaitReason(task, view);
  const limit = task.hasVersionRun ? `, for at most ${dependencyWaitMsMax / 1_000} s` : "";
  return reason === null ? null : `${reason}${limit}`;
}

function findTaskWaitReason(task: Task, view: View): string | null {
  const service = view.table("services").get(task.serviceId);
  if (service === undefined || !hasDependencies(service)) return null;
  const dependencies = parseDependencies(service.spec.labels);
  if (task.oneOff !== undefined) {
    return task.oneOff.kind === "step" ? findWaitReason(dependencies, service, view) : null;
  }
  if (isJob(service.spec) || !isDirty(task, service, view)) {
    const reason = dependencyWaitReason(service, view);
    return reason !== null && task.isAdmitted ? findWaitReason(dependencies, null, view) : reason;
  }
  const shared = sharedDependencies(task.serviceLabels, service.spec.labels);
  // A rollback admits the restored version, but not a task of the rejected one that still waits.
  const ownVersion = {
    ...service,
    specVersion: task.specVersion,
    updateStatus: null,
    release: null,
  };
  return findWaitReason(shared, task.isAdmitted ? null : ownVersion, view);
}

/**
 * Returns whether the service's version has passed the jobs and release steps that it waits for.
 * These hold back only a version that has never started, so a failed migration keeps neither a lost
 * task nor a rollback from starting.
 */
export function isVersionAdmitted(service: Service, view: View): boolean {
  if (!hasDependencies(service)) return true;
  const isOpen = (one: Dependency) => findGateReason(one, service, view) === null;
  return remember(
    admissionCache,
    view,
    service,
    () => parseDependencies(service.spec.labels).every(isOpen) || hasVersionStarted(service, view),
  );
}

/** Returns true if a current task with the service's spec was allowed to start. For a rollback, any task counts. */
export function hasVersionStarted(service: Service, view: View): boolean {
  if (isJob(service.spec)) return false;
  if (isRolledBack(service)) {
    return [...view.table("tasks").by("service", service.id)].some(wasAllowedToStart);
  }
  const hasStarted = (task: Task) => wasAllowedToStart(task) && isOfVersion(task, service, view);
  for (const { live, newest } of serviceSlots(view, service.id).values()) {
    if ((live.length > 0 || newest === null ? live : [newest]).some(hasStarted)) return true;
  }
  return false;
}

/**
 * Returns whether a process of the service's version has run, so that its next tasks wait for their
 * dependencies only for a limited time. Each run of a job is a first start.
 */
export function hasVersionRun(service: Service, view: View): boolean {
  if (!hasDependencies(service) || isJob(service.spec)) return false;
  const isEvidence = (task: Task) =>
    (task.hasVersionRun || task.runningAt != null || task.status.exitCode !== null) &&
    (isRolledBack(service) || isOfVersion(task, service, view));
  return remember(runCache, view, service, () => {
    if (!managersHaveLevel(view, featureLevels.safeEdits)) return false;
    for (const task of view.table("tasks").by("service", service.id)) {
      if (isEvidence(task)) return isVersionAdmitted(service, view);
    }
    return false;
  });
}

export function isRolledBack({ updateStatus }: Service): boolean {
  return updateStatus?.state.startsWith("rollback") === true;
}

/** A forced update is no new version. */
function isOfVersion(task: Task, service: Service, view: View): boolean {
  const { forceUpdate } = service.spec.task;
  return (
    !isDirty(task, service, view) ||
    (task.spec.forceUpdate !== forceUpdate &&
      !isDirty({ ...task, spec: { ...task.spec, forceUpdate } }, service, view))
  );
}

function wasAllowedToStart({ isAdmitted, desired, runningAt, status }: Task): boolean {
  return isAdmitted || desired === "running" || runningAt != null || status.exitCode !== null;
}

export function hasDependencies({ spec }: Service): boolean {
  return labelText(shoalLabels.dependsOn, spec.labels) !== undefined;
}

/** Returns the dependencies that both sets of labels have. */
export function sharedDependencies(earlier: Labels, current: Labels): readonly Dependency[] {
  const names = new Set(parseDependencies(current).map(({ name }) => name));
  return parseDependencies(earlier).filter(({ name }) => names.has(name));
}

/**
 * The results are cached per view, because every slot needs them and computing them reads all tasks
 * of the dependencies.
 */
type Cache<T> = WeakMap<View, Map<Service, T>>;
const reasonCache: Cache<string | null> = new WeakMap();
const admissionCache: Cache<boolean> = new WeakMap();
const runCache: Cache<boolean> = new WeakMap();
const finishCache: Cache<boolean> = new WeakMap();

function remember<T>(cache: Cache<T>, view: View, service: Service, compute: () => T): T {
  const results = cache.get(view) ?? new Map<Service, T>();
  cache.set(view, results);
  if (!results.has(service)) results.set(service, compute());
  return results.get(service) as T;
}

/** `unadmitted` is the service if the task must also wait for jobs and release steps. */
function findWaitReason(
  dependencies: readonly Dependency[],
  unadmitted: Service | null,
  view: View,
): string | null {
  for (const dependency of dependencies) {
    const reason =
      (unadmitted && findGateReason(dependency, unadmitted, view)) ??
      findRunReason(dependency, view);
    if (reason !== null) return reason;
  }
  return null;
}

function findGateReason(dependency: Dependency, service: Service, view: View): string | null {
  const other = resolveDependency(dependency, view);
  if (other === null) return dependency.condition === "completed" ? notFound(dependency) : null;
  const { name } = other.spec;
  const { release, failedSteps } = other;
  // No task shows whether a job's spec is new, so only a job that was written after the request waits.
  const mayAwait = ({ requestedVersion }: Release | FailedSteps) =>
    !isJob(service.spec) || service.specVersion > requestedVersion;
  const awaitsSteps = release?.nextStep != null && mayAwait(release);
  const awaitsDecision =
    failedSteps != null &&
    service.specVersion <= failedSteps.endedVersion &&
    mayAwait(failedSteps) &&
    !ignoresKeptSteps(service, failedSteps, view);
  const isHeld = service.release?.failedDependencies?.some((one) => one.name === name);
  if (isHeld || awaitsDecision || (awaitsSteps && release.phase === "failed")) {
    return `waits for service ${name}, whose release has failed`;
  }
  if (awaitsSteps) return `waits for the release steps of service ${name}`;
  if (dependency.condition !== "completed" || hasCompleted(other, view)) return null;
  const isRestored = isRestoredJob(other, view) && !predatesRollback(service, other);
  return isRestored ? null : `waits for service ${name} to complete`;
}

/** The earlier completion of a job that a rollback has restored counts, once the rejected run has ended. */
function isRestoredJob({ id, job }: Service, view: View): boolean {
  if (job?.hasCompletedBefore !== true) return false;
  return ![...view.table("tasks").by("service", id)].some(
    ({ desired, status }) => desired === "running" && !isTerminal(status.state),
  );
}

function predatesRollback(service: Service, job: Service): boolean {
  const isScheduled = service.job?.scheduledAt !== undefined;
  return service.specVersion < job.specVersion && !isScheduled && !isRolledBack(service);
}

/** Returns whether the service waits for a run of `job` that a rollback has rejected before it completed. */
export function waitsForRejectedRun(service: Service, job: Service, view: View): boolean {
  if (job.job?.hasCompletedBefore !== true || !predatesRollback(service, job)) return false;
  return listAwaitedJobs(service, view).includes(job) && !hasCompleted(job, view);
}

/** Returns whether the service's last change has left everything but its scale as it was. */
export function isOnlyScaled({ spec, previousSpec }: Service): boolean {
  return previousSpec !== null && isEquivalentSpec(withScale(previousSpec, spec), spec);
}

/** Returns the services that must run before the service's tasks start, and do not. */
export function listUnmetDependencies({ spec }: Service, view: View): readonly Service[] {
  return parseDependencies(spec.labels).flatMap((dependency) =>
    findRunReason(dependency, view) === null ? [] : (resolveDependency(dependency, view) ?? []),
  );
}

function findRunReason(dependency: Dependency, view: View): string | null {
  if (dependency.condition === "completed") return null;
  const other = resolveDependency(dependency, view);
  if (other === null) return notFound(dependency);
  if (hasRunning(other, view) || hasFinishedHealthy(other, view)) return null;
  // The waiting task wakes a sleeping service.
  const mayBeIdle = dependency.condition === "started" && !isAsleep(other);
  return mayBeIdle && isIdle(other, view) ? null : `waits for service ${other.spec.name} to run`;
}

/** Returns whether the service was healthy, has exited with code 0, and is not about to run again. */
function hasFinishedHealthy(service: Service, view: View): boolean {
  const { id, job } = service;
  const isHealthyExit = (task: Task | null) =>
    task?.status.state === "complete" &&
    task.runningAt != null &&
    (job === undefined ? !isDirty(task, service, view) : task.jobIteration === job.iteration);
  return remember(finishCache, view, service, () => {
    for (const task of view.table("tasks").by("service", id)) if (isLive(task)) return false;
    const slots = [...serviceSlots(view, id).values()];
    return job?.hasCompletedBefore === true || slots.some(({ newest }) => isHealthyExit(newest));
  });
}

function notFound({ name }: Dependency): string {
  return `waits for service ${name}, which does not exist`;
}

/** Returns the existing services that must complete before a new version of this one starts. */
export function listAwaitedJobs({ spec }: Service, view: View): readonly Service[] {
  return parseDependencies(spec.labels).flatMap((item) =>
    item.condition === "completed" ? (resolveDependency(item, view) ?? []) : [],
  );
}

/** Returns the existing services that the label `shoal.depends_on` names. */
export function listDependencies({ spec }: Service, view: View): readonly Service[] {
  return parseDependencies(spec.labels).flatMap((item) => resolveDependency(item, view) ?? []);
}

/** Returns the IDs of the services whose dependencies this change may satisfy. */
export function* dependentServiceIds(change: Change, view: View): Iterable<string> {
  if (changesManagerLevel(change)) {
    for (const one of view.table("services").all()) if (hasDependencies(one)) yield one.id;
    return;
  }
  let name: string;
  if (change.table === "services" && change.after !== null) name = change.after.spec.name;
  else if (change.table === "tasks" && change.after !== null) {
    const { status, desired } = change.after;
    if (status.state === change.before?.status.state && desired === change.before.desired) return;
    if (status.state !== "running" && !isTerminal(status.state)) return;
    name = change.after.serviceName;
  } else return;
  for (const { id } of view.table("services").by("dependency", name.toLowerCase())) yield id;
}

/**
 * Returns whether a service has no task to wait for, because it is scaled to zero, runs on a
 * schedule, or has run and exited.
 */
function isIdle({ id, spec: { mode, labels } }: Service, view: View): boolean {
  if (mode.kind === "replicated" && mode.replicas === 0) return true;
  if (mode.kind === "replicated-job" && mode.totalCompletions === 0) return true;
  if (labels[scheduleLabel] !== undefined) return true;
  const tasks = [...view.table("tasks").by("service", id)];
  if (tasks.some(({ status }) => status.state === "complete")) return true;
  // A failed task counts only when the restart policy does not replace it.
  return (
    tasks.some(({ status }) => status.state === "failed") &&
    tasks.every(({ desired }) => desired === "shutdown")
  );
}

function resolveDependency({ serviceNames }: Dependency, view: View): Service | null {
  for (const name of serviceNames) {
    for (const service of view.table("services").by("name", name)) return service;
  }
  return null;
}

export function hasRunning({ id }: Service, view: View): boolean {
  for (const task of view.table("tasks").by("service", id)) {
    if (task.status.state === "running" && !isTerminal(task.desired)) return true;
  }
  return false;
}

/**
 * Returns whether every slot has completed, in the current run of a job or with the current spec of
 * another service.
 */
export function hasCompleted(service: Service, view: View): boolean {
  const { mode } = service.spec;
  const completed = new Set<string>();
  const unfinished = new Set<string>();
  for (const { key, tasks, newest } of serviceSlots(view, service.id).values()) {
    for (const task of tasks) {
      // Changing labels or replicas creates a new spec version without rerunning any task.
      const isCurrent = isJob(service.spec)
        ? task.jobIteration === service.job?.iteration
        : task.specVersion === service.specVersion ||
          (task === newest && !isDirty(task, service, view));
      if (!isCurrent || task.desired === "remove") continue;
      (task.status.state === "complete" ? completed : unfinished).add(key);
    }
  }
  if (mode.kind === "replicated") return completed.size >= mode.replicas;
  if (mode.kind === "replicated-job") return completed.size >= mode.totalCompletions;
  return completed.size > 0 && [...unfinished].every((key) => completed.has(key));
}
