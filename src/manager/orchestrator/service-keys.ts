/** Determines which services must be reconciled after a change. */

import { isClosed, type ManagedVolume } from "../../features/volumes/model/managed-volume.ts";
import { isDeepEqual } from "../../lib/deep-equal.ts";
import { isShuttingDown, type Node } from "../../model/node.ts";
import { isBlocked, waitsForBlockedNode } from "../../model/node-conditions.ts";
import { isSticky } from "../../model/placement-labels.ts";
import type { ServiceMode } from "../../model/service.ts";
import { isSuspended, slotKey, type Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import type { Change, View } from "../../store/types.ts";
import { dependentServiceIds } from "../common/dependencies.ts";
import { nodeLossReason } from "../common/slots.ts";
import { findStartFailure } from "../common/task-outcome.ts";
import { waitsDiffer } from "../silence-policy.ts";

/** Yields the IDs of the services in `mode` that `change` may affect. */
export function* serviceKeysForChange(
  change: Change,
  view: View,
  mode: ServiceMode["kind"],
): Iterable<string> {
  for (const id of dependentServiceIds(change, view)) {
    if (view.table("services").get(id)?.spec.mode.kind === mode) yield id;
  }
  if (change.table === "services") {
    if (change.after?.spec.mode.kind === mode) yield change.after.id;
  } else if (change.table === "tasks") {
    const task = change.after ?? change.before;
    if (task === null || !isRelevantChange(change.before, change.after, view)) return;
    if (view.table("services").get(task.serviceId)?.spec.mode.kind === mode) yield task.serviceId;
  } else if (change.table === "nodes") {
    yield* servicesAffectedByNode(change.before, change.after, view, mode);
  } else if (change.table === "volumes") {
    yield* servicesAffectedByVolume(change.before, change.after, view, mode);
  } else if (change.table === "clusters") {
    if (waitsDiffer(change.before?.spec.labels, change.after?.spec.labels)) {
      yield* serviceIdsByMode(view, mode);
    }
  }
}

/** Yields the IDs of all services in `mode`. */
export function* serviceIdsByMode(view: View, mode: ServiceMode["kind"]): Iterable<string> {
  for (const service of view.table("services").by("mode", mode)) yield service.id;
}

/**
 * Returns whether a task change needs a reconciliation. Most startup transitions do not, and
 * skipping them matters because each reconciliation reads all tasks of the service.
 */
function isRelevantChange(before: Task | null, after: Task | null, view: View): boolean {
  if (before === null || after === null || before.desired !== after.desired) return true;
  if (isSuspended(before) || isSuspended(after)) return true;
  if (before.isEvicted !== after.isEvicted || before.isCanary !== after.isCanary) return true;
  if (after.nodeId !== null && waitsForBlockedNode(after)) return true;
  // The task is prepared, but its reason for waiting has not been stored yet.
  const isWaitingToStart = after.desired === "ready" && after.status.state === "ready";
  if (isWaitingToStart && after.status.error === null) return true;
  if (after.status.reason?.kind === "replaces-writer") return true;
  // The deadline of its update has moved closer.
  if (findStartFailure(after, after.status.at) !== null && isUpdating(after, view)) return true;
  const phase = lifecyclePhase(after);
  // The task fits on no node, so an update need not wait for it.
  const becameUnschedulable =
    phase === 0 && before.status.error === null && after.status.error !== null;
  if (becameUnschedulable) return isUpdating(after, view) || after.replaces !== undefined;
  if (phase === lifecyclePhase(before)) return false;
  // A new assignment matters only if the node was lost at the same time.
  if (phase === 1) return nodeLossReason(after, view) !== null;
  // A newly running task matters to an update, to other tasks in its slot, and to a sticky service.
  if (phase === 2) {
    const spec = view.table("services").get(after.serviceId)?.spec;
    const isStickyService = spec !== undefined && isSticky(spec);
    return isStickyService || isUpdating(after, view) || sharesSlot(after, view);
  }
  return true;
}

function isUpdating(task: Task, view: View): boolean {
  const state = view.table("services").get(task.serviceId)?.updateStatus?.state;
  return state === "updating" || state === "rollback_started";
}

function sharesSlot(task: Task, view: View): boolean {
  let taskCount = 0;
  for (const _row of view.table("tasks").by("slot", `${task.serviceId}/${slotKey(task)}`)) {
    taskCount += 1;
    if (taskCount > 1) return true;
  }
  return false;
}

function lifecyclePhase({ status: { state } }: Task): number {
  if (isBefore(state, "assigned")) return 0;
  if (isBefore(state, "running")) return 1;
  return isTerminal(state) ? 3 : 2;
}

function* servicesAffectedByNode(
  before: Node | null,
  after: Node | null,
  view: View,
  mode: ServiceMode["kind"],
): Iterable<string> {
  const node = after ?? before;
  if (node === null) return;
  const eligibilityChanged = affectsEligibility(before, after);
  if (mode === "global" || mode === "global-job") {
    if (eligibilityChanged) yield* serviceIdsByMode(view, mode);
    return;
  }
  if (!eligibilityChanged && isDeepEqual(before?.silence, after?.silence)) return;
  if (view.table("services").by("mode", mode).next().done === true) return;
  // An update may have been waiting for this node, although the service has no task on it.
  if (isBlocked(before ?? undefined) && eligibilityChanged) yield* updatingServiceIds(view, mode);
  for (const task of view.table("tasks").by("node", node.id)) {
    if (!eligibilityChanged && (!isSuspended(task) || task.suspension?.isOverdue === true))
      continue;
    if (view.table("services").get(task.serviceId)?.spec.mode.kind === mode) yield task.serviceId;
  }
}

function* updatingServiceIds(view: View, mode: ServiceMode["kind"]): Iterable<string> {
  for (const { id, updateStatus } of view.table("services").by("mode", mode)) {
    if (updateStatus?.state === "updating" || updateStatus?.state === "rollback_started") yield id;
  }
}

/** Yields the services whose tasks may have to release a volume, or are no longer held by it. */
function* servicesAffectedByVolume(
  before: ManagedVolume | null,
  after: ManagedVolume | null,
  view: View,
  mode: ServiceMode["kind"],
): Iterable<string> {
  if (before?.nodeId == null) {
    // An update may have kept its old tasks until the volume had its initial copy.
    if (after?.nodeId != null) yield* updatingServiceIds(view, mode);
    return;
  }
  const isSameCopy = after?.copyId === before.copyId;
  if (isSameCopy && isClosed(after) === isClosed(before)) return;
  for (const { serviceId, spec } of view.table("tasks").by("node", before.nodeId)) {
    if (spec.container.mounts.length === 0) continue;
    if (view.table("services").get(serviceId)?.spec.mode.kind === mode) yield serviceId;
  }
}

/** Returns whether the change may affect which tasks can run on the node. */
export function affectsEligibility(before: Node | null, after: Node | null): boolean {
  if (before === null || after === null) return true;
  return (
    (before.state === "down") !== (after.state === "down") ||
    isShuttingDown(before) !== isShuttingDown(after) ||
    !isDeepEqual(before.spec, after.spec) ||
    !isDeepEqual(before.description, after.description) ||
    before.address !== after.address ||
    before.role !== after.role
  );
}
