/**
 * Moves a running task to another node. The replacement starts before the old task stops, so the
 * service never has fewer tasks.
 */

import { after } from "../../lib/clock.ts";
import { isShuttingDown } from "../../model/node.ts";
import { isSticky } from "../../model/placement-labels.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { checkRow } from "../../store/actions.ts";
import type { View } from "../../store/types.ts";
import { progressDeadlineMs } from "../common/limits.ts";
import { setDesiredState } from "../common/rows.ts";
import { nodeLossReason, type Slot } from "../common/slots.ts";
import { isHeldByVolume } from "../common/task-volumes.ts";
import { slotHasOneWriter } from "../common/writers.ts";
import type { ReconcileContext } from "./context.ts";
import { createSuccessor, restartTime, startWaitingTasks } from "./restart.ts";

/** A serving task and its replacement. */
export interface Move {
  readonly original: Task;
  readonly replacement: Task;
}

/** Returns the move in progress in a slot, or null. */
export function findMove(slot: Slot): Move | null {
  for (const replacement of slot.live) {
    const original = slot.live.find(({ id }) => id === replacement.replaces);
    if (original !== undefined) return { original, replacement };
  }
  return null;
}

/**
 * Starts or continues a move. Returns false if the slot has no move, or if one of its tasks must be
 * replaced for another reason.
 */
export function stepMove(context: ReconcileContext, slot: Slot): boolean {
  const { view, builder, now, service } = context;
  if (isSticky(service.spec)) return false;
  const isHealthy = (task: Task): boolean =>
    !isTerminal(task.status.state) && nodeLossReason(task, view) === null && !context.isDirty(task);
  const [firstLive] = slot.live;
  if (firstLive === undefined || slot.number === 0 || !slot.live.every(isHealthy)) return false;
  if (slot.live.length === 1) {
    const mustMove = isOnDrainedNode(firstLive, view) || isOnStoppingHost(firstLive, view);
    return mustMove && !isHeldByVolume(firstLive, view) && startMove(context, slot, firstLive);
  }
  const move = findMove(slot);
  if (move === null || slot.live.length > 2) return false;
  const { original, replacement } = move;
  const isUnschedulable =
    replacement.status.state === "pending" && replacement.status.error !== null;
  const isHostStopping = isOnStoppingHost(original, view);
  // A host that is shutting down does not wait for a replacement that cannot be placed, and the
  // replacement of a volume's one writer waits for the original.
  const mustStopFirst =
    isHostStopping ||
    (isOnDrainedNode(original, view) && slotHasOneWriter(service, slot.number, view));
  if (replacement.status.state === "running" || (isUnschedulable && mustStopFirst)) {
    builder.add([setDesiredState(original, "shutdown", now)]);
    return true;
  }
  if (!isOnDrainedNode(original, view) && !isHostStopping) {
    // A rebalancing move is optional, so cancel it if the target node has no room or it takes too
    // long.
    const deadline = after(replacement.meta.createdAt, progressDeadlineMs);
    if (isUnschedulable || deadline <= now) {
      builder.add([setDesiredState(replacement, "shutdown", now)]);
      return true;
    }
    builder.requeueAt(deadline);
  }
  startWaitingTasks(context, slot);
  return true;
}

function startMove(context: ReconcileContext, slot: Slot, task: Task): true {
  const { newest } = slot;
  // Apply the restart delay after a failed replacement.
  const hasReplacementFailed =
    newest !== null && newest !== task && isTerminal(newest.status.state);
  const startNotBefore = hasReplacementFailed ? restartTime(newest, context) : null;
  const target = { slot: task.slot, nodeId: null, replaces: task.id };
  context.builder.add([
    checkRow("services", context.service),
    createSuccessor(context, slot, target, [], startNotBefore),
  ]);
  return true;
}

function isOnStoppingHost(task: Task, view: View): boolean {
  return isShuttingDown(view.table("nodes").get(task.nodeId ?? ""));
}

function isOnDrainedNode(task: Task, view: View): boolean {
  if (task.nodeId === null) return false;
  return view.table("nodes").get(task.nodeId)?.spec.availability === "drain";
}
