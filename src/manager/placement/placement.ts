/**
 * The placement controller passes pending tasks to the scheduler and writes the results to their
 * rows.
 */

import { openQuotaGate } from "../../features/access/control/quota-gate.ts";
import { withCurrentPolicy } from "../../features/policy/control/tasks.ts";
import { hasAllowFrom } from "../../features/policy/model/network-policy.ts";
import {
  bindVolumes,
  planVolumePlacement,
  toBindings,
  withVolumeLocation,
} from "../../features/volumes/control/placement.ts";
import type { ManagedVolume } from "../../features/volumes/model/managed-volume.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { eachInSteps, filterInSteps, type Steps, sortInSteps } from "../../lib/steps.ts";
import type { Node } from "../../model/node.ts";
import { waitsForBlockedNode } from "../../model/node-conditions.ts";
import type { Service } from "../../model/service.ts";
import { compareAge, isSuspended, type Task } from "../../model/task.ts";
import { type TaskError, taskError, withDetail, withError } from "../../model/task-reason.ts";
import { isBefore } from "../../model/task-state.ts";
import { isActive, occupiesNode } from "../../scheduler/node-view.ts";
import { type Placement, scheduleInSteps } from "../../scheduler/place.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, Change, View } from "../../store/types.ts";
import { type Controller, inSteps } from "../common/controller.ts";
import { dataLocation } from "../common/data-location.ts";
import { nodeViewsInSteps } from "../common/node-views.ts";
import { isLive } from "../common/slots.ts";
import { taskVolumes } from "../common/task-volumes.ts";
import { waitsDiffer } from "../silence-policy.ts";
import { findHold, waitHold } from "./holds.ts";
import {
  hasPriorities,
  priorityDiffers,
  scheduleWithPriorities,
  shortTaskName,
  stopVictims,
} from "./priorities.ts";

/**
 * The controller has a single key, because tasks compete for the same nodes and must be placed
 * together.
 */
const controllerKey = "placement";

export const placementController: Controller = {
  name: "placement",
  keysForChange: (change, view) => (isRelevantChange(change, view) ? [controllerKey] : []),
  keysAtStart: () => [controllerKey],
  ...inSteps(function* (_key, view, now) {
    return { groups: yield* decide(view, now), requeueAt: null };
  }),
};

/** Returns whether a task became pending, or a change may allow a pending task to be placed. */
function isRelevantChange(change: Change, view: View): boolean {
  if (change.table === "tasks") {
    const { before, after } = change;
    if (after !== null && awaitsPlacement(after)) return !onlyReasonChanged(before, after);
    return before !== null && freesCapacity(before, after) && hasPendingTasks(view);
  }
  const affectsPlacement =
    (change.table === "nodes" && nodeDiffers(change.before, change.after)) ||
    change.table === "volumes" ||
    change.table === "quotas" ||
    (change.table === "services" && priorityDiffers(change.before, change.after)) ||
    (change.table === "services" && hasAllowFrom(change.before?.spec.labels ?? {})) ||
    (change.table === "services" &&
      change.before?.specVersion !== change.after?.specVersion &&
      (hasDownNode(view) || hasMounts(change.after))) ||
    (change.table === "clusters" &&
      waitsDiffer(change.before?.spec.labels, change.after?.spec.labels));
  return affectsPlacement && hasPendingTasks(view);
}

function awaitsPlacement(task: Task): boolean {
  return task.status.state === "pending" && isBefore(task.desired, "complete");
}

/** Returns whether a task was already pending, and at most its reason has changed. */
function onlyReasonChanged(before: Task | null, after: Task): boolean {
  if (before === null || !awaitsPlacement(before) || before.nodeId !== after.nodeId) return false;
  // A task with volumes may have waited for its dependencies (common/writers.ts).
  return before.desired === after.desired || after.spec.container.mounts.length === 0;
}

function freesCapacity(before: Task, after: Task | null): boolean {
  if (occupiesNode(before) && (after === null || !occupiesNode(after))) return true;
  if (isSuspended(before) && (after === null || !isSuspended(after))) return true;
  // Capacity is also reserved for a task that is pending or will be replaced (priorities.ts). The
  // reservation ends when the task should no longer run.
  if (isLive(before) && (after === null || !isLive(after))) return true;
  return isActive(before) && (after === null || !isActive(after));
}

/** Returns whether any node field that the filters read has changed. */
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

/**
 * Returns whether any node is down. A spec change matters in that case, because the spec determines
 * how long tasks wait for that node.
 */
function hasDownNode(view: View): boolean {
  for (const { state } of view.table("nodes").by("unready", "yes"))
    if (state === "down") return true;
  return false;
}

/** The labels of a service's volumes can change without replacing its pending tasks. */
function hasMounts(service: Service | null): boolean {
  return service !== null && service.spec.task.container.mounts.length > 0;
}

function hasPendingTasks(view: View): boolean {
  return view.table("tasks").count("state", "pending") > 0;
}

function* decide(view: View, now: InstantMs): Steps<readonly ActionGroup[]> {
  const pending = view.table("tasks").by("state", "pending");
  const pendingTasks = yield* sortInSteps(
    yield* filterInSteps(pending, awaitsPlacement),
    compareAge,
  );
  if (pendingTasks.length === 0) return [];
  const groups: ActionGroup[] = [];
  const placeable: Task[] = [];
  const tasks = new Map<string, Task>();
  const volumesByTask = new Map<string, readonly ManagedVolume[]>();
  const volumesBeingPlaced = new Set<ManagedVolume>();
  const passQuota = yield* openQuotaGate(view, pendingTasks);
  yield* eachInSteps(pendingTasks, (row) => {
    const task = withCurrentData(row, view);
    tasks.set(task.id, task);
    const plan = planVolumePlacement(task, view);
    const candidate = withCurrentPolicy(view, plan?.kind === "bind" ? plan.task : task);
    const hold = plan?.kind === "wait" ? waitHold(plan.reason) : findHold(candidate, view);
    const cause = hold?.kind === "wait" ? hold.cause : toCause(passQuota(task));
    if (cause !== null) {
      if (task.status.error !== cause.error) groups.push([setPendingReason(task, cause, now)]);
      return;
    }
    if (plan?.kind === "bind") volumesByTask.set(task.id, plan.volumes);
    placeable.push(hold?.kind === "pin" ? { ...candidate, nodeId: hold.nodeId } : candidate);
  });
  const prioritySchedule = hasPriorities(view)
    ? yield* scheduleWithPriorities(view, placeable, now)
    : null;
  const { placements, unplaced } =
    prioritySchedule ?? (yield* scheduleInSteps(placeable, yield* nodeViewsInSteps(view, now)));
  yield* eachInSteps(placements, (placement) => {
    const task = tasks.get(placement.taskId);
    const volumes = volumesByTask.get(placement.taskId) ?? [];
    // Only the first task places a new volume. The others follow it in the next pass.
    if (task === undefined || volumes.some((volume) => volumesBeingPlaced.has(volume))) return;
    for (const volume of volumes) if (volume.nodeId === null) volumesBeingPlaced.add(volume);
    const assignment = assignTask(task, placement, volumes, now);
    groups.push([assignment, ...bindVolumes(volumes, placement.nodeId, view)]);
  });
  yield* eachInSteps(unplaced, ({ taskId, ...rejection }) => {
    const task = tasks.get(taskId);
    const cause = withVolumeLocation(rejection, volumesByTask.get(taskId) ?? []);
    if (task !== undefined && task.status.error !== cause.error)
      groups.push([setPendingReason(task, cause, now)]);
  });
  for (const eviction of prioritySchedule?.evictions ?? []) {
    const names = eviction.victims.map(shortTaskName).join(", ");
    const cause = withDetail(eviction.cause, `; evicting ${names} to make room`);
    const task = tasks.get(eviction.task.id) ?? eviction.task;
    groups.push([setPendingReason(task, cause, now), ...stopVictims(view, eviction)]);
  }
  return groups;
}

/**
 * Refreshes the task's data location, because an earlier task of the slot may have started on
 * another node since it was created.
 */
function withCurrentData(task: Task, view: View): Task {
  if (task.spec.container.mounts.length === 0) return task;
  const service = view.table("services").get(task.serviceId);
  const data = service === undefined ? null : dataLocation(service, task.slot, view);
  if (data !== null) return { ...task, data };
  if (task.data === undefined || taskVolumes(task, view).length === 0) return task;
  // The volume has become a managed one, so its row records the location.
  const { data: _outdated, ...rest } = task;
  return rest;
}

function assignTask(
  task: Task,
  { nodeId, genericResources }: Placement,
  volumes: readonly ManagedVolume[],
  now: InstantMs,
): Action {
  const status = {
    ...withError(task.status, null),
    state: "assigned",
    message:
      task.nodeId === null
        ? "scheduler assigned task to node"
        : "scheduler confirmed task can run on preassigned node",
    at: now,
    appliedAt: now,
  } as const;
  const bindings = volumes.length > 0 && { volumes: toBindings(volumes) };
  const waited = waitsForBlockedNode(task) && { unblockedAt: now };
  return updateRow("tasks", task, { nodeId, genericResources, status, ...bindings, ...waited });
}

function toCause(text: string | null): TaskError | null {
  return text === null ? null : taskError(text);
}

/**
 * Records why a task is still pending. `status.at` is not updated, so it still shows when the task
 * became pending.
 */
function setPendingReason(task: Task, cause: TaskError, now: InstantMs): Action {
  const message = "pending task scheduling";
  const status = { ...withError(task.status, cause), message, appliedAt: now };
  return updateRow("tasks", task, { status });
}
