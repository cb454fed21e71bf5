/** Lists the tasks of a service for code that concerns every container, and not only replicas. */
import type { Task } from "../../model/task.ts";
import type { View } from "../../store/types.ts";

export function* withOneOffTasks(view: View, serviceId: string): Iterable<Task> {
  const tasks = view.table("tasks");
  yield* tasks.by("service", serviceId);
  yield* tasks.by("one-off", serviceId);
}
