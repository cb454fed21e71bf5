/** Priorities of services as placement needs them: who comes first, who may make room, and who is about to wait. */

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
import { isLive } from "../orchestrator/slots.ts";
import { nodeViewsInSteps } from "./node-views.ts";

/** Without any priority there is nothing to hold back and nobody to stop. */
export function hasPriorities(view: View): boolean {
  for (const service of view.table("services").all()) if (rankOf(service) !== 0) return true;
  return false;
}

export function priorityDiffers(before: Service | null, after: Service | null): boolean {
  return rankOf(before) !== rankOf(after);
}

export function* scheduleRanked(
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
    upcoming: [...comingIn(view)],
    getPriority: (task) => rankOfTask(view, task),
    isEvictable: ({ serviceId }) => {
      const kind = view.table("services").get(serviceId)?.spec.mode.kind;
      return kind === "replicated" || kind === "global";
    },
  });
}

/** The victims' rows: their orchestrator gives each slot another task, which waits for room. */
export function stopVictims(view: View, { task, victims }: Eviction): readonly Action[] {
  const madeRoomFor = { name: nameOf(task), priority: rankOfTask(view, task) };
  return victims.map((victim) => updateRow("tasks", victim, { desired: "shutdown", madeRoomFor }));
}

/** `web.2`, or `agent` for the task of a global service. */
export function nameOf(task: Task): string {
  return task.slot > 0 ? `${task.serviceName}.${formatSlot(task)}` : task.serviceName;
}

/** The present label counts, also for tasks that were made before it changed. */
function rankOfTask(view: View, task: Task): number {
  return rankOf(view.table("services").get(task.serviceId) ?? null);
}

function rankOf(service: Service | null): number {
  return service === null ? 0 : servicePriority(service.spec.labels);
}

/** Tasks without address yet, and those that ended and are about to be replaced: nobody of a lower priority takes their room meanwhile. */
function* comingIn(view: View): Generator<Task> {
  const tasks = view.table("tasks");
  for (const task of tasks.by("state", "new")) if (isLive(task)) yield task;
  for (const state of ["complete", "failed", "rejected", "shutdown"] as const) {
    for (const task of tasks.by("state", state)) {
      if (!isLive(task) || task.jobIteration !== undefined) continue;
      yield { ...task, nodeId: task.slot > 0 ? null : task.nodeId, genericResources: [] };
    }
  }
}
