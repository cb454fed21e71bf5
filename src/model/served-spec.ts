/**
 * While an update waits, only the previous version has tasks. Routes and the targets of published
 * ports therefore follow the previous spec until the update begins.
 */
import { readRouting } from "./http-routes.ts";
import type { Service, ServiceSpec } from "./service.ts";

export function getServedSpec({ spec, previousSpec, release, updateStatus }: Service): ServiceSpec {
  const isWaiting = release != null || updateStatus?.reason?.kind === "waiting";
  return isWaiting ? (previousSpec ?? spec) : spec;
}

/** Returns the row with the served spec in place of the requested one. It must not be written. */
export function asServed(service: Service): Service {
  const spec = getServedSpec(service);
  return spec === service.spec ? service : { ...service, spec };
}

/** Returns the values of the requested and of the served spec, without duplicates. */
export function listForBothSpecs(
  service: Service,
  list: (spec: ServiceSpec) => readonly string[],
): readonly string[] {
  return [...new Set([service.spec, getServedSpec(service)].flatMap(list))];
}

/** Returns the host names that a service serves, and those that its waiting update will serve. */
export function listClaimedHosts(service: Service | null): readonly string[] {
  return service === null
    ? []
    : listForBothSpecs(service, ({ labels }) => readRouting(labels).hosts);
}
