/** The routes that a task with `shoal.api=discover` may call. */
import type { Route } from "./route-table.ts";

/** The daemon that has a route's data: a manager, the task's own node, or both. */
export type DiscoverySource = "manager" | "node" | "both";

/** A route may be listed only if its handler gets its backend from `getBackend(request)`, or returns nothing about services. */
export const discoveryRoutes: ReadonlyMap<string, DiscoverySource> = new Map([
  ["HEAD /_ping", "manager"],
  ["GET /_ping", "manager"],
  ["GET /version", "manager"],
  ["GET /services", "manager"],
  ["GET /tasks", "manager"],
  ["GET /networks", "manager"],
  ["GET /networks/:id", "manager"],
  ["GET /nodes", "manager"],
  ["GET /nodes/:id", "manager"],
  ["GET /info", "node"],
  ["GET /containers/json", "node"],
  ["GET /containers/:id/json", "node"],
  ["GET /events", "both"],
]);

/** Returns null for a route that discovery does not allow. */
export function findDiscoverySource(
  route: Pick<Route, "method" | "path"> | undefined,
): DiscoverySource | null {
  return (route && discoveryRoutes.get(`${route.method} ${route.path}`)) ?? null;
}
