/** Moving a running task to another node: its replacement runs before it stops, so that the service never has fewer tasks. */
import { after } from "../../lib/clock.ts";
import { isShuttingDown } from "../../model/node.ts";
import { isSticky } from "../../model/placement-labels.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { checkRow } from "../../store/actions.ts";
import type { View } from "../../store/types.ts";
import type { ReconcileContext } from "./context.ts";
import { progressDeadlineMs } from "./limits.ts";
import { restartTime, startWaiting, successor } from "./restart.ts";
import { desire } from "./rows.ts";
import { lossOf, type Slot } from "./slots.ts";

/** A task that serves, and the one that is to take over from it. */
export interface Move {
  readonly from: Task;
  readonly to: Task;
}

/** The move that is under way in a slot; null: none. */
export function moveOf(slot: Slot): Move | null {
  for (const to of slot.live) {
    const from = slot.live.find(({ id }) => id === to.replaces);
    if (from !== undefined) return { from, to };
  }
  return null;
}

/** Begins or goes on with a move; false when the slot has none, or a task of it is to be replaced for another reason. */
export function stepMove(context: ReconcileContext, slot: Slot): boolean {
  const { view, out, now, service } = context;
  if (isSticky(service.spec)) return false;
  const isSound = (task: Task): boolean =>
    !isTerminal(task.status.state) && lossOf(task, view) === null && !context.isDirty(task);
  const [only] = slot.live;
  if (only === undefined || slot.number === 0 || !slot.live.every(isSound)) return false;
  if (slot.live.length === 1) {
    const mustMove = isOnDrainedNode(only, view) || isOnStoppingHost(only, view);
    return mustMove && begin(context, slot, only);
  }
  const move = moveOf(slot);
  if (move === null || slot.live.length > 2) return false;
  const { from, to } = move;
  const isRefused = to.status.state === "pending" && to.status.error !== null;
  const isHostStopping = isOnStoppingHost(from, view);
  // A host that is shutting down does not wait for a replacement that no node can take.
  if (to.status.state === "running" || (isRefused && isHostStopping)) {
    out.add([desire(from, "shutdown", now)]);
    return true;
  }
  if (!isOnDrainedNode(from, view) && !isHostStopping) {
    // A rebalancing move is optional: give it up when the target node has no room, or when it takes too long.
    const deadline = after(to.meta.createdAt, progressDeadlineMs);
    if (isRefused || deadline <= now) {
      out.add([desire(to, "shutdown", now)]);
      return true;
    }
    out.lookAt(deadline);
  }
  startWaiting(context, slot);
  return true;
}

function begin(context: ReconcileContext, slot: Slot, task: Task): true {
  const { newest } = slot;
  // A replacement that failed is not followed by the next one at once.
  const failed = newest !== null && newest !== task && isTerminal(newest.status.state);
  const startNotBefore = failed ? restartTime(newest, context) : null;
  const place = { slot: task.slot, nodeId: null, replaces: task.id };
  context.out.add([
    checkRow("services", context.service),
    successor(context, slot, place, [], startNotBefore),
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
