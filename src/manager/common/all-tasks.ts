/** Lists the tasks of a service for code that concerns every container, and not only replicas. */
import { filterInSteps, type Steps } from "../../lib/steps.ts";
import type { Task } from "../../model/task.ts";
import type { View } from "../../store/types.ts";

export function* withOneOffTasks(view: View, serviceId: string): Iterable<Task> {
  const tasks = view.table("tasks");
  yield* tasks.by("service", serviceId);
  yield* tasks.by("one-off", serviceId);
}

/** Returns the tasks that the API lists: those of the service, or else those of the node, or else all. */
export function listTasks(view: View, serviceId?: string, nodeId?: string): Steps<Task[]> {
  // A restricted view would pass over any number of hidden rows in one step.
  const whole = view.unrestricted ?? view;
  const [visible, table] = [view.table("tasks"), whole.table("tasks")];
  const onNodes = () => (nodeId === undefined ? table.all() : table.by("node", nodeId));
  return filterInSteps(
    serviceId === undefined ? onNodes() : withOneOffTasks(whole, serviceId),
    ({ id, attached, oneOff }) =>
      // Tasks that only hold the address of a standalone container, or pull an image, are internal.
      !attached && oneOff?.kind !== "pull" && (whole === view || visible.get(id) !== undefined),
  );
}
