/** How many tasks of a service run and how many are to, as docker counts them (moby daemon/cluster/services.go). */
import type { ServiceCounts } from "../../api/backend.ts";
import type { ServiceMode } from "../../model/service.ts";
import { slotKey } from "../../model/task.ts";
import type { View } from "../../store/types.ts";

export function countTasks(view: View, serviceId: string): ServiceCounts {
  const service = view.table("services").get(serviceId);
  let running = 0;
  let wanted = 0;
  const completed = new Set<string>();
  for (const task of view.table("tasks").by("service", serviceId)) {
    // Of a job only its present run counts.
    if (task.jobIteration !== service?.job?.iteration) continue;
    if (task.jobIteration !== undefined && task.status.state === "complete") {
      completed.add(slotKey(task));
      continue;
    }
    const node = task.nodeId === null ? undefined : view.table("nodes").get(task.nodeId);
    if (task.desired === "running" || task.desired === "ready") wanted += 1;
    if (task.status.state === "running" && task.desired === "running" && node?.state !== "down")
      running += 1;
  }
  return { running, desired: wantedBy(service?.spec.mode) ?? wanted, completed: completed.size };
}

/** How many tasks are to run at a time; null where the nodes decide. */
function wantedBy(mode: ServiceMode | undefined): number | null {
  if (mode?.kind === "replicated") return mode.replicas;
  return mode?.kind === "replicated-job" ? mode.maxConcurrent : null;
}
