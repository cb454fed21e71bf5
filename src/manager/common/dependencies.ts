/** Checks whether the dependencies of a service are satisfied. */

import { type Dependency, parseDependencies } from "../../model/depends-on.ts";
import { labelText, shoalLabels } from "../../model/labels.ts";
import { scheduleLabel } from "../../model/schedule.ts";
import { isJob, type Service } from "../../model/service.ts";
import { isAsleep } from "../../model/sleep.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { Change, View } from "../../store/types.ts";
import { isDirty } from "./dirty.ts";
import { serviceSlots } from "./slots.ts";

/** Returns the reason why the service's tasks must not start yet, or null if they can start. */
export function dependencyWaitReason(service: Service, view: View): string | null {
  if (labelText(shoalLabels.dependsOn, service.spec.labels) === undefined) return null;
  const reasons = reasonCache.get(view) ?? new Map<Service, string | null>();
  reasonCache.set(view, reasons);
  if (!reasons.has(service)) reasons.set(service, findWaitReason(service, view));
  return reasons.get(service) ?? null;
}

/**
 * The result is cached per view, because every slot needs it and computing it reads all tasks of
 * the dependencies.
 */
const reasonCache = new WeakMap<View, Map<Service, string | null>>();

function findWaitReason(service: Service, view: View): string | null {
  for (const dependency of parseDependencies(service.spec.labels)) {
    const dependencyService = resolveDependency(dependency, view);
    if (dependencyService === null)
      return `waits for service ${dependency.name}, which does not exist`;
    const { name } = dependencyService.spec;
    if (dependency.condition === "completed") {
      if (!hasCompleted(dependencyService, view)) return `waits for service ${name} to complete`;
    } else if (!hasRunning(dependencyService, view)) {
      // The waiting task wakes a sleeping service.
      const mayBeIdle = dependency.condition === "started" && !isAsleep(dependencyService);
      if (mayBeIdle && isIdle(dependencyService, view)) continue;
      return `waits for service ${name} to run`;
    }
  }
  return null;
}

/** Returns the existing services that the label `shoal.depends_on` names. */
export function listDependencies({ spec }: Service, view: View): readonly Service[] {
  return parseDependencies(spec.labels).flatMap((item) => resolveDependency(item, view) ?? []);
}

/** Returns the IDs of the services whose dependencies this change may satisfy. */
export function* dependentServiceIds(change: Change, view: View): Iterable<string> {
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

function hasRunning({ id }: Service, view: View): boolean {
  for (const task of view.table("tasks").by("service", id)) {
    if (task.status.state === "running" && !isTerminal(task.desired)) return true;
  }
  return false;
}

/**
 * Returns whether every slot has completed, in the current run of a job or with the current spec of
 * another service.
 */
function hasCompleted(service: Service, view: View): boolean {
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
