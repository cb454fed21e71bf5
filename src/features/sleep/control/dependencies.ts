/** Wakes a sleeping service while a task of another service waits for it through `depends_on`. */

import { withOneOffTasks } from "../../../manager/common/all-tasks.ts";
import { type Controller, noChange } from "../../../manager/common/controller.ts";
import { listDependencies } from "../../../manager/common/dependencies.ts";
import type { Service } from "../../../model/service.ts";
import { isAsleep, toAwake } from "../../../model/sleep.ts";
import { findHoldReason } from "../../../model/update-reason.ts";
import { updateRow } from "../../../store/actions.ts";
import type { View } from "../../../store/types.ts";

export const sleepingDependencyController: Controller = {
  name: "sleeping-dependencies",
  *keysForChange({ table, before, after }, view) {
    if (table === "services" && after !== null && isAsleep(after)) yield after.id;
    const isWaiting = table === "services" && after !== null && needsNewTasks(after);
    const isReady = table === "tasks" && after?.desired === "ready" && before?.desired !== "ready";
    const dependent = isWaiting ? after : isReady && view.table("services").get(after.serviceId);
    for (const service of dependent ? listDependencies(dependent, view) : []) {
      if (isAsleep(service)) yield service.id;
    }
  },
  keysAtStart: (view) =>
    [...view.table("services").by("scaled", "yes")].filter(isAsleep).map(({ id }) => id),
  reconcile(key, view, now) {
    const service = view.table("services").get(key);
    if (service === undefined || !isAsleep(service)) return noChange;
    const dependent = findWaitingDependent(service, view);
    if (dependent === null) return noChange;
    const cause = `service ${dependent.spec.name}, which depends on it`;
    return {
      groups: [[updateRow("services", service, toAwake(service, cause, now))]],
      requeueAt: null,
    };
  },
};

/** Returns a service that depends on this one, and has an update or a task that waits, or a one-off task. */
export function findWaitingDependent(service: Service, view: View): Service | null {
  const name = service.spec.name.toLowerCase();
  for (const dependent of view.table("services").by("dependency", name)) {
    if (!listDependencies(dependent, view).some(({ id }) => id === service.id)) continue;
    if (needsNewTasks(dependent)) return dependent;
    for (const { desired, oneOff } of withOneOffTasks(view, dependent.id)) {
      if (desired === "ready" || (desired === "running" && oneOff !== undefined)) return dependent;
    }
  }
  return null;
}

/** An update or a rollback stops no task before the dependencies of its replacement run. */
function needsNewTasks({ updateStatus: status }: Service): boolean {
  const isActive = status?.state === "updating" || status?.state === "rollback_started";
  return isActive && findHoldReason(status) === null;
}
