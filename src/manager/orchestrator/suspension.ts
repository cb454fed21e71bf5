/**
 * The tasks of silent nodes. Such a task is suspended: it counts as stopped everywhere, but its
 * node is not told to stop it. When the node returns, either the task or its replacement stops.
 */
import type { InstantMs } from "../../lib/clock.ts";
import { isShuttingDown } from "../../model/node.ts";
import { isSuspended, type Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { checkRow, updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import { isSilent, mayGiveUp, nodeGraceMs } from "../silence-policy.ts";
import type { ReconcileContext } from "./context.ts";
import { desire } from "./rows.ts";
import { byAge, isLive, lossOf, type Slot } from "./slots.ts";

/** Returns true if the task has not ended and its node is down. */
export function isOnDownNode(task: Task, view: View): boolean {
  return !isTerminal(task.status.state) && lossOf(task, view) === "down";
}

/** Returns true if a live task is about to stop, or was stopped by its node, because the host shuts down. */
export function isLostToShutdown(task: Task, view: View): boolean {
  // A node stops a task that the managers want to run only when its host shuts down.
  if (isTerminal(task.status.state)) return task.status.state === "shutdown";
  return isShuttingDown(view.table("nodes").get(task.nodeId ?? ""));
}

/** Takes a live task out of its slot. It is suspended if its node may return with it. */
export function stopOrSuspend(task: Task, view: View, now: InstantMs): Action {
  if (isLostToShutdown(task, view)) {
    return desire(task, "shutdown", now, { stopReason: "node-shutdown" });
  }
  if (!isOnDownNode(task, view)) return desire(task, "shutdown", now);
  const stopReason = "node-silent";
  const node = view.table("nodes").get(task.nodeId ?? "");
  if (!isSilent(node) || isBefore(task.status.state, "assigned")) {
    return desire(task, "shutdown", now, { stopReason });
  }
  const suspension = { desired: task.desired, isOverdue: false };
  return updateRow("tasks", task, { desired: "shutdown", stopReason, suspension });
}

/** Advances the suspended tasks of a slot. Returns true if it decided something for the slot. */
export function stepSuspended(context: ReconcileContext, slot: Slot): boolean {
  const { service, view, out } = context;
  for (const task of slot.suspended) {
    const node = view.table("nodes").get(task.nodeId ?? "");
    // The tasks of a removed node are orphaned.
    if (node === undefined || task.suspension == null) continue;
    if (node.state !== "down") {
      // The dispatcher stores a node's task statuses before it marks the node ready, so the row is current.
      if (slot.live.some((other) => isOnDownNode(other, view))) return false;
      out.add(afterReturn(context, slot, task));
      return true;
    }
    if (task.suspension.isOverdue || !mayGiveUp(node, nodeGraceMs(service.spec, view))) continue;
    if (!soundTasks(slot, view).some(isRunning)) continue;
    const suspension = { ...task.suspension, isOverdue: true };
    out.add([checkRow("nodes", node), updateRow("tasks", task, { suspension })]);
  }
  return false;
}

/** Chooses between a task whose node has returned and the tasks that replaced it. */
function afterReturn(context: ReconcileContext, slot: Slot, original: Task): readonly Action[] {
  const { view, now } = context;
  const stop = desire(original, "shutdown", now);
  const restored = { desired: original.suspension?.desired ?? "running" } as const;
  if (lossOf({ ...original, ...restored }, view) !== null) return [stop];
  const winner = soundTasks(slot, view).find((other) => outranks(context, other, original));
  if (winner !== undefined) return [checkRow("tasks", winner), stop];
  const replacements = slot.tasks.filter(
    (other) => other.desired !== "remove" && (isLive(other) || isYounger(other, original)),
  );
  return [
    updateRow("tasks", original, { ...restored, suspension: null, stopReason: null }),
    ...replacements.map((other) => withdraw(other, now)),
  ];
}

function outranks({ isDirty, view }: ReconcileContext, other: Task, original: Task): boolean {
  if (isBefore(original.status.state, other.status.state)) return true;
  if (!isRunning(other)) return false;
  const isDrained = view.table("nodes").get(original.nodeId ?? "")?.spec.availability === "drain";
  if (original.suspension?.isOverdue === true || isDrained) return true;
  if (isDirty(original) !== isDirty(other)) return isDirty(original);
  // The returning task is itself the replacement of a task that came back earlier.
  return isYounger(original, other);
}

/** Stops a replacement. One that never reached a node leaves no history. */
function withdraw(task: Task, now: InstantMs): Action {
  const stopReason = "original-returned";
  // It stays suspended, and can still take over if the original task fails before its node returns.
  if (isSuspended(task)) return updateRow("tasks", task, { stopReason });
  const desired = isBefore(task.status.state, "assigned") ? "remove" : "shutdown";
  return desire(task, desired, now, { stopReason });
}

function soundTasks(slot: Slot, view: View): readonly Task[] {
  return slot.live.filter((task) => !isTerminal(task.status.state) && lossOf(task, view) === null);
}

function isYounger(task: Task, other: Task): boolean {
  return task !== other && byAge(task, other) > 0;
}

function isRunning(task: Task): boolean {
  return task.status.state === "running";
}
