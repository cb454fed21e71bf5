/**
 * Counts the running, desired and completed tasks of services, as Docker does (moby
 * daemon/cluster/services.go).
 */

import type { ServiceCounts } from "../../backend/services.ts";
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import type { ServiceMode } from "../../model/service.ts";
import { isAsleep } from "../../model/sleep.ts";
import { slotKey } from "../../model/task.ts";
import type { View } from "../../store/types.ts";
import { TaskCache } from "../common/task-cache.ts";
import { takeCensus } from "../orchestrator/census.ts";

const cachedCounts = new TaskCache<ServiceCounts>();

export function* countTasksInSteps(
  view: View,
  serviceIds: Iterable<string>,
): Steps<Map<string, ServiceCounts>> {
  const counts = new Map<string, ServiceCounts>();
  for (const id of serviceIds) {
    counts.set(id, yield* countOneService(view, id));
    yield;
  }
  return counts;
}

function* countOneService(view: View, serviceId: string): Steps<ServiceCounts> {
  const service = view.table("services").get(serviceId);
  const cached = service && cachedCounts.get(service, view);
  if (cached !== undefined) return cached;
  const census = service === undefined ? null : yield* takeCensus(service, view, null);
  let running = census?.settledCount ?? 0;
  let desiredTaskCount = running;
  const completed = new Set<string>();
  yield* eachInSteps(census?.tasks ?? view.table("tasks").by("service", serviceId), (task) => {
    // For a job, only the current run counts.
    if (task.jobIteration !== service?.job?.iteration) return;
    if (task.jobIteration !== undefined && task.status.state === "complete") {
      completed.add(slotKey(task));
      return;
    }
    const node = task.nodeId === null ? undefined : view.table("nodes").get(task.nodeId);
    if (task.desired === "running" || task.desired === "ready") desiredTaskCount += 1;
    if (task.status.state === "running" && task.desired === "running" && node?.state !== "down")
      running += 1;
  });
  const counts = {
    running,
    desired:
      (service && isAsleep(service) ? 0 : desiredCount(service?.spec.mode)) ?? desiredTaskCount,
    completed: completed.size,
  };
  if (service !== undefined) cachedCounts.set(service, view, counts);
  return counts;
}

/**
 * Returns the desired number of concurrent tasks, or null for global modes, where it depends on the
 * nodes.
 */
function desiredCount(mode: ServiceMode | undefined): number | null {
  if (mode?.kind === "replicated") return mode.replicas;
  return mode?.kind === "replicated-job" ? mode.maxConcurrent : null;
}
