/**
 * Chooses a task's next step from its desired and observed states (Do in swarmkit's agent/exec).
 */
import { isTerminal, stateRank, type TaskState } from "../model/task-state.ts";

export type Step =
  | "accept"
  | "prepare"
  /** The task is prepared and waits for the desired state running. */
  | "hold"
  | "start"
  | "wait"
  | "shutdown"
  /** The task has ended and is no longer needed, so its container is removed. */
  | "remove"
  | "none";

export interface TaskView {
  /** Null if the task is no longer assigned to this node. */
  readonly desired: TaskState | null;
  readonly state: TaskState;
  readonly removed: boolean;
}

/** Returns the next step. Call it again after each step. */
export function nextStep({ desired, state, removed }: TaskView): Step {
  const unwanted = desired === null || desired === "remove";
  if (isTerminal(state)) return unwanted && !removed ? "remove" : "none";
  if (unwanted || stateRank(desired) >= stateRank("shutdown")) return "shutdown";
  switch (state) {
    case "accepted":
    case "preparing":
      return "prepare";
    case "ready":
      return stateRank(desired) <= stateRank("ready") ? "hold" : "start";
    case "starting":
      return "start";
    case "running":
      return "wait";
    default:
      return "accept";
  }
}
