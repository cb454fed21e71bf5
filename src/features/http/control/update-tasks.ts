/** Tells which versions of a service answer its requests during an update. */
import { isDirty, isSameTaskSpec } from "../../../manager/common/dirty.ts";
import { isReadyTask } from "../../../manager/common/ready-tasks.ts";
import { isSameTaskVersion } from "../../../manager/common/update-errors.ts";
import { canaryShare } from "../../../model/canary.ts";
import type { Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { measureNewShare } from "./serving-tasks.ts";

/** Returns true if an update is in progress, and has no canaries or has promoted them. */
export function isRollingOut({ updateStatus, canary }: Service): boolean {
  const phase = canary?.phase ?? "promoted";
  if (updateStatus?.reason?.kind === "waiting") return false;
  return updateStatus?.state === "updating" && (phase === "promoted" || phase === "switched");
}

/** Returns the share of the requests that tasks with the current spec get. */
export function estimateNewShare(view: View, service: Service): number {
  if (canaryShare(service) === 100) return 1;
  if (service.updateStatus?.state !== "paused") return measureNewShare(view, service);
  // The repetition of a paused update may have reordered the spec without replacing its tasks.
  const tasks = [...view.table("tasks").by("service", service.id)];
  const ready = tasks.filter((task) => isReadyTask(task, view));
  const current = ready.filter(({ spec }) => isSameTaskVersion(spec, service.spec.task));
  return current.length / Math.max(1, ready.length);
}

/** Returns true if a task that gets requests has neither the current spec nor the last accepted one. */
export function servesFailedVersion(view: View, service: Service): boolean {
  if (canaryShare(service) === 100) return false;
  const accepted = service.previousSpec?.task;
  return [...view.table("tasks").by("service", service.id)].some(
    (task) =>
      isReadyTask(task, view) &&
      isDirty(task, service, view) &&
      !(accepted && isSameTaskSpec(accepted, task.spec)),
  );
}
