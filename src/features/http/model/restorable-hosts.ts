/** An abort or an automatic rollback cannot be refused, so the host names that it needs stay reserved. */
import { readRouting } from "../../../model/http-routes.ts";
import type { Service } from "../../../model/service.ts";

/** Returns the host names of the spec to which the service's current update can still return. */
export function listRestorableHosts(service: Service): readonly string[] {
  const { canary, previousSpec, spec, updateStatus } = service;
  const canRollBack =
    updateStatus?.state === "updating" && spec.update?.failureAction === "rollback";
  const earlier = canary?.stableSpec ?? (canRollBack ? previousSpec : null);
  return earlier === null ? [] : readRouting(earlier.labels).hosts;
}
