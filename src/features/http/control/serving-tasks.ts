/** Tells from the tasks whether a service, and the services that it needs, can answer requests. */
import type { InstantMs } from "../../../lib/clock.ts";
import { isDirty } from "../../../manager/common/dirty.ts";
import { isReadyTask } from "../../../manager/common/ready-tasks.ts";
import { parseDependencies } from "../../../model/depends-on.ts";
import { isJob, type Service } from "../../../model/service.ts";
import { isAsleep } from "../../../model/sleep.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { reportLagMs } from "./update-traffic.ts";

/** A database without a health check may need this long before its clients work again. */
const startupMs = 10_000;

/** Returns true if a ready task has run for the whole time that a proxy's report covers. */
export function hasServed(
  view: View,
  { id }: Service,
  now: InstantMs,
  ms: number = reportLagMs,
): boolean {
  for (const task of view.table("tasks").by("service", id)) {
    if (isReadyTask(task, view) && Math.abs(now - (task.runningAt ?? 0)) >= ms) return true;
  }
  return false;
}

/** Returns the share of the ready tasks that have the current spec. */
export function measureNewShare(view: View, service: Service): number {
  const tasks = [...view.table("tasks").by("service", service.id)];
  const ready = tasks.filter((task) => isReadyTask(task, view));
  return ready.filter((task) => !isDirty(task, service, view)).length / Math.max(1, ready.length);
}

/**
 * Returns a service that this one needs, and that is down or has just started. It is taken to need
 * its dependencies, and the services of its stack that mount a volume.
 */
export function findDownService(view: View, service: Service, now: InstantMs): Service | undefined {
  const { labels } = service.spec;
  const [services, stack] = [view.table("services"), getStack(labels)];
  const dependencies = parseDependencies(labels)
    .flatMap(({ serviceNames }) => serviceNames)
    .flatMap((name) => [...services.by("name", name)])
    .filter(({ spec }) => getStack(spec.labels) === stack);
  const stateful = [...(stack === undefined ? [] : services.by("stack", stack))].filter(
    ({ spec }) => spec.task.container.mounts.some(({ kind }) => kind === "volume"),
  );
  return [...dependencies, ...stateful].find(
    (other) =>
      other.id !== service.id && isWanted(view, other) && !hasServed(view, other, now, startupMs),
  );
}

function isWanted(view: View, service: Service): boolean {
  const { mode } = service.spec;
  const isStopped =
    mode.kind === "replicated"
      ? mode.replicas === 0
      : view.table("tasks").by("service", service.id).next().done === true;
  return !isStopped && !isJob(service.spec) && !isAsleep(service);
}
