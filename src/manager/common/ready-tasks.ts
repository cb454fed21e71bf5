/** Tells whether a task, or a whole service, can take requests. */
import type { Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { View } from "../../store/types.ts";
import { isDirty } from "./dirty.ts";
import { isLive } from "./slots.ts";

export function isReadyTask({ desired, status, nodeId }: Task, view: View): boolean {
  return (
    !isTerminal(desired) &&
    status.state === "running" &&
    status.isUnready !== true &&
    view.table("nodes").get(nodeId ?? "")?.state !== "down"
  );
}

/** The first replica alone might not cope with all requests. */
export function isReadyForRequests(view: View, service: Service): boolean {
  const { mode } = service.spec;
  const tasks = [...view.table("tasks").by("service", service.id)].filter(isLive);
  const ready = tasks.filter((task) => isReadyTask(task, view) && !isDirty(task, service, view));
  return ready.length >= Math.max(1, mode.kind === "replicated" ? mode.replicas : tasks.length);
}
