/**
 * Handles the tasks of silent nodes. Such a task is suspended, which means that it counts as
 * stopped but its node is not instructed to stop it. When the node returns, either the task or its
 * replacement stops.
 */
import type { InstantMs } from "../../lib/clock.ts";
import { isShuttingDown } from "../../model/node.ts";
import { compareAge, isSuspended, type Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { checkRow, updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import { setDesiredState } from "../common/rows.ts";
import { isLive, nodeLossReason, type Slot } from "../common/slots.ts";
import { isSilent, mayAbandonTasks, nodeGraceMs } from "../silence-policy.ts";
import type { ReconcileContext } from "./context.ts";

/** Returns true if the task has not ended and its node is down. */
export function isOnDownNode(task: Task, view: View): boolean {
  return !isTerminal(task.status.state) && nodeLossReason(task, view) === "down";
}

/** Returns true if a live task is about to stop, or was stopped by its node, because the host shuts down. */
export function isLostToShutdown(task: Task, view: View): boolean {
  // A node stops a task that should be running only when its host shuts down.
  if (isTerminal(task.status.state)) return task.status.state === "shutdown";
  return isShuttingDown(view.table("nodes").get(task.nodeId ?? ""));
}

/** Stops a live task, or suspends it if its node may return. */
export function stopOrSuspend(task: Task, view: View, now: InstantMs): Action {
  if (isLostToShutdown(task, view)) {
    return setDesiredState(task, "shutdown", now, { stopReason: "node-shutdown" });
  }
  const reason = nodeLossReason(task, view);
  if (reason === "volume" || reason === "blocked") {
    const stopReason = reason === "volume" ? "volume-switch" : "node-blocked";
    return setDesiredState(task, "shutdown", now, { stopReason });
  }
  if (!isOnDownNode(task, view)) return setDesiredState(task, "shutdown", now);
  const stopReason = "node-silent";
  const node = view.table("nodes").get(task.nodeId ?? "");
  if (!isSilent(node) || isBefore(task.status.state, "assigned")) {
    return setDesiredState(task, "shutdown", now, { stopReason });
  }
  const suspension = { desired: task.desired, isOverdue: false };
  return updateRow("tasks", task, { desired: "shutdown", stopReason, suspension });
}

/**
 * Reconciles the suspended tasks of a slot. Returns true if a node has returned and the choice
 * between its task and the replacement was made.
 */
export function stepSuspended(context: ReconcileContext, slot: Slot): boolean {
  const { service, view, builder } = context;
  for (const task of slot.suspended) {
    const node = view.table("nodes").get(task.nodeId ?? "");
    // The tasks of a removed node are orphaned.
    if (node === undefined || task.suspension == null) continue;
    if (node.state !== "down") {
      // The dispatcher stores a node's task statuses before it marks the node ready, so the row is current.
      if (slot.live.some((other) => isOnDownNode(other, view))) return false;
      builder.add(resolveReturn(context, slot, task));
      return true;
    }
    if (task.suspension.isOverdue || !mayAbandonTasks(node, nodeGraceMs(service.spec, view)))
      continue;
    if (!healthyTasks(slot, view).some(isRunning)) continue;
    const suspension = { ...task.suspension, isOverdue: true };
    builder.add([checkRow("nodes", node), updateRow("tasks", task, { suspension })]);
  }
  return false;
}

/** Chooses between a task whose node has returned and the tasks that replaced it. */
function resolveReturn(context: ReconcileContext, slot: Slot, original: Task): readonly Action[] {
  const { view, now } = context;
  const stopOriginal = setDesiredState(original, "shutdown", now);
  const restored = { desired: original.suspension?.desired ?? "running" } as const;
  if (nodeLossReason({ ...original, ...restored }, view) !== null) return [stopOriginal];
  const winner = healthyTasks(slot, view).find((other) => shouldWinOver(context, other, original));
  if (winner !== undefined) return [checkRow("tasks", winner), stopOriginal];
  const replacements = slot.tasks.filter(
    (other) => other.desired !== "remove" && (isLive(other) || isNewer(other, original)),
  );
  return [
    updateRow("tasks", original, { ...restored, suspension: null, stopReason: null }),
    ...replacements.map((other) => stopReplacement(other, now)),
  ];
}

function shouldWinOver({ isDirty, view }: ReconcileContext, other: Task, original: Task): boolean {
  if (isBefore(original.status.state, other.status.state)) return true;
  if (!isRunning(other)) return false;
  const isDrained = view.table("nodes").get(original.nodeId ?? "")?.spec.availability === "drain";
  if (original.suspension?.isOverdue === true || isDrained) return true;
  if (isDirty(original) !== isDirty(other)) return isDirty(original);
  // The returning task loses if it is itself the replacement of a task that returned earlier.
  return isNewer(original, other);
}

/** Stops a replacement. If it was never assigned, it is removed and leaves no history. */
function stopReplacement(task: Task, now: InstantMs): Action {
  const stopReason = "original-returned";
  // A suspended replacement stays suspended, so that it can still take over if the original task
  // fails.
  if (isSuspended(task)) return updateRow("tasks", task, { stopReason });
  const desired = isBefore(task.status.state, "assigned") ? "remove" : "shutdown";
  return setDesiredState(task, desired, now, { stopReason });
}

function healthyTasks(slot: Slot, view: View): readonly Task[] {
  return slot.live.filter(
    (task) => !isTerminal(task.status.state) && nodeLossReason(task, view) === null,
  );
}

function isNewer(task: Task, other: Task): boolean {
  return task !== other && compareAge(task, other) > 0;
}

function isRunning(task: Task): boolean {
  return task.status.state === "running";
}
