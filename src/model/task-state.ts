/** The task states in lifecycle order (swarmkit api/types.proto, design/task_model.md). */
import { assert } from "../lib/assert.ts";

export const taskStates = [
  "new",
  "pending",
  "assigned",
  "accepted",
  "preparing",
  "ready",
  "starting",
  "running",
  "complete",
  "shutdown",
  "failed",
  "rejected",
  "remove",
  "orphaned",
] as const;
export type TaskState = (typeof taskStates)[number];

const rank: ReadonlyMap<TaskState, number> = new Map(
  taskStates.map((state, index) => [state, index]),
);

/**
 * Returns the position of a state in the lifecycle order. A task's observed state never moves
 * backward.
 */
export function stateRank(state: TaskState): number {
  const found = rank.get(state);
  assert(found !== undefined, `task state ${state} is known`);
  return found;
}
/**
 * Returns whether the task has ended or will never run: complete, shutdown, failed, rejected or
 * orphaned.
 */
export function isTerminal(state: TaskState): boolean {
  return stateRank(state) > stateRank("running");
}
/** Returns whether `a` comes before `b` in the lifecycle order. */
export function isBefore(a: TaskState, b: TaskState): boolean {
  return stateRank(a) < stateRank(b);
}
