/** Gives the scheduler a task with the features' adjustments. */

import type { Task } from "../../model/task.ts";
import type { View } from "../../store/types.ts";
import { hooksOf } from "../hooks.ts";

export function toScheduledTask(view: View, task: Task): Task {
  return hooksOf(view, "placement").reduce(
    (one, hooks) => hooks.adjustTask?.(view, one) ?? one,
    task,
  );
}
