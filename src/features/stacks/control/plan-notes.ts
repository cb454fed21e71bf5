/** Says in a plan how a service with a route stays available during the deployment. */

import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { firstSlot } from "../../../manager/common/writers.ts";
import { hasOutdatedTasks } from "../../../manager/control/rollback-target.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { formatRoute, readRouting } from "../../../model/http-routes.ts";
import type { Service } from "../../../model/service.ts";
import { listWrittenData } from "../../../model/written-data.ts";
import type { View } from "../../../store/types.ts";
import type { PlanWarningJson } from "../model/stack-plan.ts";
import type { WrittenService } from "./prediction.ts";

const startsFirst =
  "each new task starts before the old one stops, if a node has room for it, because the service has a route and writes no volume; to prevent that, set deploy.update_config.order to stop-first";

export const lateRemovalNote: PlanWarningJson = {
  Kind: "other",
  Message:
    "it is removed only when the rollback has succeeded, and serves its route until the restored service is ready",
  IsRoutine: true,
};

/** Returns the function that lists the notes about the written row of a service. */
export function prepareRouteNotes(
  view: View,
  services: readonly WrittenService[],
  isAtomic: boolean,
): (service: Service) => readonly PlanWarningJson[] {
  const handsOver = isAtomic && managersHaveLevel(view, featureLevels.safeEdits);
  const pruned = services.flatMap(({ before, after }) => (handsOver && !after && before) || []);
  // A service that gives its data to another one stops first.
  const serving = pruned.filter(
    ({ spec }) => listWrittenData(spec.task.container, firstSlot(spec)).length === 0,
  );
  const owners = new Map(serving.flatMap((one) => listRoutes(one).map((route) => [route, one])));
  return (service) => {
    const messages = listRoutes(service).flatMap((route) => {
      const name = owners.get(route)?.spec.name;
      return name ? `it takes the route ${route} over from service ${name} when it is ready` : [];
    });
    if (service.spec.update?.isDefaultOrder && hasOutdatedTasks(view, service))
      messages.push(startsFirst);
    return messages.map((Message) => ({ Kind: "other", Message, IsRoutine: true }));
  };
}

function listRoutes({ spec }: Service): readonly string[] {
  return readRouting(spec.labels).routes.map(formatRoute);
}
