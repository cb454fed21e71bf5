/** Whether the services that a service depends on have come as far as it wants. */

import { type Dependency, parseDependencies } from "../../model/depends-on.ts";
import { labelText, shoalLabels } from "../../model/labels.ts";
import { scheduleLabel } from "../../model/schedule.ts";
import { isJob, type Service } from "../../model/service.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { Change, View } from "../../store/types.ts";
import { isDirty } from "./dirty.ts";
import { slotsOf } from "./slots.ts";

/** Why the tasks of `service` are not to start yet; null: nothing holds them. */
export function dependencyWait(service: Service, view: View): string | null {
  if (labelText(shoalLabels.dependsOn, service.spec.labels) === undefined) return null;
  const known = waits.get(view) ?? new Map<Service, string | null>();
  waits.set(view, known);
  if (!known.has(service)) known.set(service, findWait(service, view));
  return known.get(service) ?? null;
}

/** Every slot of a service asks, and each answer reads all tasks of its dependencies. */
const waits = new WeakMap<View, Map<Service, string | null>>();

function findWait(service: Service, view: View): string | null {
  for (const dependency of parseDependencies(service.spec.labels)) {
    const found = serviceOf(dependency, view);
    if (found === null) return `waits for service ${dependency.name}, which does not exist`;
    const { name } = found.spec;
    if (dependency.condition === "completed") {
      if (!hasCompleted(found, view)) return `waits for service ${name} to complete`;
    } else if (!hasRunning(found, view)) {
      if (dependency.condition === "started" && isIdle(found, view)) continue;
      return `waits for service ${name} to run`;
    }
  }
  return null;
}

/** Returns the IDs of the services whose dependencies this change may satisfy. */
export function* dependentsOf(change: Change, view: View): Iterable<string> {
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

/** Whether a service has no task to wait for: it is scaled to zero, runs on a schedule, or has run and exited. */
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

function serviceOf({ serviceNames }: Dependency, view: View): Service | null {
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

/** Whether each slot has had its run: of a job the present one, of another service that of its present spec. */
function hasCompleted(service: Service, view: View): boolean {
  const { mode } = service.spec;
  const done = new Set<string>();
  const open = new Set<string>();
  for (const { key, tasks, newest } of slotsOf(view, service.id).values()) {
    for (const task of tasks) {
      // A change of labels or replicas makes a new version of the spec, and runs nothing again.
      const isPresent = isJob(service.spec)
        ? task.jobIteration === service.job?.iteration
        : task.specVersion === service.specVersion ||
          (task === newest && !isDirty(task, service, view));
      if (!isPresent || task.desired === "remove") continue;
      (task.status.state === "complete" ? done : open).add(key);
    }
  }
  if (mode.kind === "replicated") return done.size >= mode.replicas;
  if (mode.kind === "replicated-job") return done.size >= mode.totalCompletions;
  return done.size > 0 && [...open].every((key) => done.has(key));
}
