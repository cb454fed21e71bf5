/** Finding the task whose container a user names: pure, from the managers' rows. */

import { failure } from "../../lib/errors.ts";
import { compareCreation } from "../../model/stored.ts";
import { formatSlot, type Task, taskName } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { View } from "../../store/types.ts";

/**
 * The task by its container's id, a unique beginning of that, its whole name, or `SERVICE.SLOT`. For the last one the task
 * that runs counts, and where none does the newest. Null when nothing fits. Throws ShoalError("invalid") when several do.
 */
export function taskOfContainer(view: View, reference: string): Task | null {
  const name = reference.replace(/^\//, "");
  // Building the name of every task would be slow in a large swarm, so select candidates first.
  const tasks: Task[] = [];
  for (const task of view.table("tasks").all()) {
    const mayMatch = name.startsWith(task.serviceName) || task.status.containerId?.startsWith(name);
    if (mayMatch === true && task.attached === undefined) tasks.push(task);
  }
  const exact = tasks.find((task) => task.status.containerId === name || taskName(task) === name);
  if (exact !== undefined) return exact;
  const inSlot = tasks.filter((task) => `${task.serviceName}.${formatSlot(task)}` === name);
  if (inSlot.length > 0) return currentOf(inSlot, name);
  if (!/^[0-9a-f]+$/.test(name)) return null;
  const [only, another] = tasks.filter((task) => task.status.containerId?.startsWith(name));
  if (another !== undefined) {
    throw failure("invalid", `Multiple IDs found with provided prefix: ${name}`);
  }
  return only ?? null;
}

function currentOf(tasks: readonly Task[], name: string): Task | null {
  const live = tasks.filter(
    ({ status }) => status.containerId !== null && !isTerminal(status.state),
  );
  const [only, another] = live;
  if (another !== undefined) {
    throw failure(
      "invalid",
      `${name} is several containers now: name one of ${live.map(taskName).join(", ")}`,
    );
  }
  return only ?? [...tasks].sort((a, b) => compareCreation(b, a))[0] ?? null;
}
