/**
 * Provides the scheduler with service priorities, evictable tasks, and tasks that will soon be
 * pending.
 */

import type { InstantMs } from "../../lib/clock.ts";
import type { Steps } from "../../lib/steps.ts";
import { servicePriority } from "../../model/placement-labels.ts";
import type { Service } from "../../model/service.ts";
import { formatSlot, type Task } from "../../model/task.ts";
import type { NodeView } from "../../scheduler/node-view.ts";
import {
  type Eviction,
  type PrioritySchedule,
  scheduleByPriority,
} from "../../scheduler/priorities.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import { nodeViewsInSteps } from "../common/node-views.ts";
import { isLive } from "../common/slots.ts";

/**
 * Returns whether any service has a priority. If none has, no room is reserved and nothing is
 * evicted.
 */
export function hasPriorities(view: View): boolean {
  for (const service of view.table("services").all())
    if (priorityOrDefault(service) !== 0) return true;
  return false;
}

export function priorityDiffers(before: Service | null, after: Service | null): boolean {
  return priorityOrDefault(before) !== priorityOrDefault(after);
}

export function* scheduleWithPriorities(
  view: View,
  waiting: readonly Task[],
  now: InstantMs,
): Steps<PrioritySchedule> {
  const nodes: { readonly view: NodeView; readonly tasks: readonly Task[] }[] = [];
  for (const nodeView of yield* nodeViewsInSteps(view, now)) {
    nodes.push({ view: nodeView, tasks: [...view.table("tasks").by("node", nodeView.node.id)] });
    yield;
  }
  return yield* scheduleByPriority({
    waiting,
    now,
    nodes,
    upcoming: [...upcomingTasks(view)],
    getPriority: (task) => taskPriority(view, task),
    isEvictable: ({ serviceId, oneOff }) => {
      // Like a job, a one-off task may be changing data, and nothing would replace it.
      if (oneOff !== undefined) return false;
      const kind = view.table("services").get(serviceId)?.spec.mode.kind;
      return kind === "replicated" || kind === "global";
    },
  });
}

/**
 * Returns the actions that stop the victims. The orchestrator then creates replacements, which wait
 * for room.
 */
export function stopVictims(view: View, { task, victims }: Eviction): readonly Action[] {
  const madeRoomFor = { name: shortTaskName(task), priority: taskPriority(view, task) };
  return victims.map((victim) => updateRow("tasks", victim, { desired: "shutdown", madeRoomFor }));
}

/** Returns a short name such as `web.2`, or only the service name for a global service. */
export function shortTaskName(task: Task): string {
  return task.slot > 0 ? `${task.serviceName}.${formatSlot(task)}` : task.serviceName;
}

/**
 * Returns the priority from the service's current label, even for tasks that were created before
 * the label changed.
 */
function taskPriority(view: View, task: Task): number {
  return priorityOrDefault(view.table("services").get(task.serviceId) ?? null);
}

function priorityOrDefault(service: Service | null): number {
  return service === null ? 0 : servicePriority(service.spec.labels);
}

/**
 * Yields tasks that have no address yet, and ended tasks that are about to be replaced. Their room
 * is protected from lower-priority tasks.
 */
function* upcomingTasks(view: View): Generator<Task> {
  const tasks = view.table("tasks");
  for (const task of tasks.by("state", "new")) if (isLive(task)) yield task;
  for (const state of ["complete", "failed", "rejected", "shutdown"] as const) {
    for (const task of tasks.by("state", state)) {
      if (!isLive(task) || task.jobIteration !== undefined) continue;
      yield { ...task, nodeId: task.slot > 0 ? null : task.nodeId, genericResources: [] };
    }
  }
}
