/** Asks the features whether the orchestrator must leave a task alone. */
import type { Task } from "../../model/task.ts";
import type { View } from "../../store/types.ts";
import { hooksOf } from "../hooks.ts";

/** Returns true if a feature will stop the task itself, as the move of its volume does. */
export function isKeptByFeature(task: Task, view: View): boolean {
  return hooksOf(view, "updates").some((hooks) => hooks.keepsTask?.(task, view) === true);
}
