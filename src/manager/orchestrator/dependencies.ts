/** Whether the services that a service depends on have come as far as it wants. */
import { type Dependency, dependenciesOf } from "../../model/depends-on.ts";
import { isJob, type Service } from "../../model/service.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { Change, View } from "../../store/types.ts";
import { isDirty } from "./dirty.ts";
import { slotsOf } from "./slots.ts";

/** Why the tasks of `service` are not to start yet; null: nothing holds them. */
export function dependencyWait(service: Service, view: View): string | null {
  for (const dependency of dependenciesOf(service.spec.labels)) {
    const found = serviceOf(dependency, view);
    if (found === null) return `waits for service ${dependency.name}, which does not exist`;
    const { name } = found.spec;
    if (dependency.condition === "completed") {
      if (!hasCompleted(found, view)) return `waits for service ${name} to complete`;
    } else if (!hasRunning(found, view)) return `waits for service ${name} to run`;
  }
  return null;
}

/** Ids of the services that may go on because of this change of a task. */
export function* dependentsOf(change: Change, view: View): Iterable<string> {
  if (change.table !== "tasks" || change.after === null) return;
  const { serviceName, status } = change.after;
  if (status.state === change.before?.status.state) return;
  if (status.state !== "running" && !isTerminal(status.state)) return;
  for (const { id } of view.table("services").by("dependency", serviceName.toLowerCase())) yield id;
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
