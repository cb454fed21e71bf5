/** Placement: pending tasks go to the scheduler, and its answer into their rows. */

import type { InstantMs } from "../../lib/clock.ts";
import { eachInSteps, filterInSteps, type Steps, sortInSteps } from "../../lib/steps.ts";
import type { Node } from "../../model/node.ts";
import { compareCreation } from "../../model/stored.ts";
import { isSuspended, type Task } from "../../model/task.ts";
import { isBefore } from "../../model/task-state.ts";
import { isActive, occupiesNode } from "../../scheduler/node-view.ts";
import { type Placement, scheduleInSteps } from "../../scheduler/place.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, Change, View } from "../../store/types.ts";
import { type Controller, inSteps } from "../controller.ts";
import { dataLocation } from "../orchestrator/data-location.ts";
import { isLive } from "../orchestrator/slots.ts";
import { waitsDiffer } from "../silence-policy.ts";
import { holdOf } from "./holds.ts";
import { nodeViewsInSteps } from "./node-views.ts";
import {
  hasPriorities,
  nameOf,
  priorityDiffers,
  scheduleRanked,
  stopVictims,
} from "./priorities.ts";

/** There is one key: tasks compete for the same nodes, so all that wait are placed together. */
const everything = "placement";

export const placementController: Controller = {
  name: "placement",
  keysForChange: (change, view) => (matters(change, view) ? [everything] : []),
  keysAtStart: () => [everything],
  ...inSteps(function* (_key, view, now) {
    return { groups: yield* decide(view, now), requeueAt: null };
  }),
};

/** A task came to wait, or something changed that may let a waiting one go. */
function matters(change: Change, view: View): boolean {
  if (change.table === "tasks") {
    const { before, after } = change;
    if (after !== null && waits(after)) return !isOnlyTold(before, after);
    return before !== null && freesSomething(before, after) && someArePending(view);
  }
  const isOther =
    (change.table === "nodes" && nodeDiffers(change.before, change.after)) ||
    (change.table === "services" && priorityDiffers(change.before, change.after)) ||
    (change.table === "services" &&
      change.before?.specVersion !== change.after?.specVersion &&
      hasDownNode(view)) ||
    (change.table === "clusters" &&
      waitsDiffer(change.before?.spec.labels, change.after?.spec.labels));
  return isOther && someArePending(view);
}

function waits(task: Task): boolean {
  return task.status.state === "pending" && isBefore(task.desired, "complete");
}

/** True when a task that waited waits on, with another reason at most. */
function isOnlyTold(before: Task | null, after: Task): boolean {
  return before !== null && waits(before) && before.nodeId === after.nodeId;
}

function freesSomething(before: Task, after: Task | null): boolean {
  if (occupiesNode(before) && (after === null || !occupiesNode(after))) return true;
  if (isSuspended(before) && (after === null || !isSuspended(after))) return true;
  // Room is also kept for a task that waits or will be replaced (priorities.ts), until it is no longer meant to run.
  if (isLive(before) && (after === null || !isLive(after))) return true;
  return isActive(before) && (after === null || !isActive(after));
}

/** All that a filter looks at. */
function nodeDiffers(before: Node | null, after: Node | null): boolean {
  return (
    before?.state !== after?.state ||
    before?.silence !== after?.silence ||
    before?.spec !== after?.spec ||
    before?.description !== after?.description ||
    before?.role !== after?.role ||
    before?.address !== after?.address
  );
}

/** While a node is down, the spec of a service decides how long its tasks wait for it. */
function hasDownNode(view: View): boolean {
  for (const { state } of view.table("nodes").all()) if (state === "down") return true;
  return false;
}

function someArePending(view: View): boolean {
  return view.table("tasks").by("state", "pending").next().done !== true;
}

function* decide(view: View, now: InstantMs): Steps<readonly ActionGroup[]> {
  const pending = view.table("tasks").by("state", "pending");
  const waiting = yield* sortInSteps(yield* filterInSteps(pending, waits), isOlder);
  if (waiting.length === 0) return [];
  const groups: ActionGroup[] = [];
  const placeable: Task[] = [];
  const tasks = new Map<string, Task>();
  yield* eachInSteps(waiting, (row) => {
    const task = withCurrentData(row, view);
    tasks.set(task.id, task);
    const hold = holdOf(task, view);
    if (hold === null) placeable.push(task);
    else if (hold.kind === "pin") placeable.push({ ...task, nodeId: hold.nodeId });
    else if (task.status.error !== hold.reason) groups.push([told(task, hold.reason, now)]);
  });
  const ranked = hasPriorities(view) ? yield* scheduleRanked(view, placeable, now) : null;
  const { placements, unplaced } =
    ranked ?? (yield* scheduleInSteps(placeable, yield* nodeViewsInSteps(view, now)));
  yield* eachInSteps(placements, (placement) => {
    const task = tasks.get(placement.taskId);
    if (task !== undefined) groups.push([assigned(task, placement, now)]);
  });
  yield* eachInSteps(unplaced, ({ taskId, reason }) => {
    const task = tasks.get(taskId);
    if (task !== undefined && task.status.error !== reason) groups.push([told(task, reason, now)]);
  });
  for (const eviction of ranked?.evictions ?? []) {
    const names = eviction.victims.map(nameOf).join(", ");
    const reason = `${eviction.reason}; room is made by ${names}`;
    const task = tasks.get(eviction.task.id) ?? eviction.task;
    groups.push([told(task, reason, now), ...stopVictims(view, eviction)]);
  }
  return groups;
}

/** An earlier task of the slot may have started on another node since this one was created. */
function withCurrentData(task: Task, view: View): Task {
  if (task.spec.container.mounts.length === 0) return task;
  const service = view.table("services").get(task.serviceId);
  const data = service === undefined ? null : dataLocation(service, task.slot, view);
  return data === null ? task : { ...task, data };
}

/** Orders tasks by age: the one that waits longest is placed first. Of one age it is by slot, not by ids, which are chance: a rehearsal foretells it. */
function isOlder(a: Task, b: Task): number {
  return (
    compareCreation(a, b) ||
    compare(a.serviceId, b.serviceId) ||
    a.slot - b.slot ||
    compare(a.id, b.id)
  );
}

function compare(a: string, b: string): number {
  return a < b ? -1 : Number(a > b);
}

function assigned(task: Task, { nodeId, genericResources }: Placement, now: InstantMs): Action {
  const status = {
    ...task.status,
    state: "assigned",
    message:
      task.nodeId === null
        ? "scheduler assigned task to node"
        : "scheduler confirmed task can run on preassigned node",
    error: null,
    at: now,
    appliedAt: now,
  } as const;
  return updateRow("tasks", task, { nodeId, genericResources, status });
}

/** The task waits on; `at` stays, and so tells since when. */
function told(task: Task, reason: string, now: InstantMs): Action {
  const message = "pending task scheduling";
  const status = { ...task.status, message, error: reason, appliedAt: now };
  return updateRow("tasks", task, { status });
}
