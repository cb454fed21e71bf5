/** Tells which versions of a service answer its requests during an update. */
import { isDirty, isSameTaskSpec } from "../../../manager/common/dirty.ts";
import type { Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { isReadyTask } from "./serving-tasks.ts";

/** Returns true if a ready task has neither the current spec nor the last accepted one. */
export function servesFailedVersion(view: View, service: Service): boolean {
  const accepted = service.previousSpec?.task;
  return [...view.table("tasks").by("service", service.id)].some(
    (task) =>
      isReadyTask(task, view) &&
      isDirty(task, service, view) &&
      !(accepted && isSameTaskSpec(accepted, task.spec)),
  );
}
