/**
 * The routes that users other than admins may call, with the role that each requires. Every other
 * route is reserved for admins. A route may be listed here only if its handler gets its backend from
 * `getBackend(request)`, or if it returns nothing that belongs to a stack.
 */
import type { Role } from "../model/user.ts";
import type { Route } from "./route-table.ts";

const routesByRole: Readonly<Record<Exclude<Role, "admin">, readonly string[]>> = {
  viewer: [
    "HEAD /_ping",
    "GET /_ping",
    "GET /version",
    "GET /info",
    "GET /events",
    "GET /nodes",
    "GET /nodes/:id",
    "GET /services",
    "GET /services/:id",
    "GET /tasks",
    "GET /tasks/:id",
    "GET /networks",
    "GET /networks/:id",
    "GET /secrets",
    "GET /secrets/:id",
    "GET /configs",
    "GET /configs/:id",
    "GET /volumes",
    "GET /volumes/:name",
    "GET /containers/json",
    "GET /shoal/v1/services/:id/explain",
    "GET /shoal/v1/networks/reach",
    "GET /shoal/v1/services/health",
    "GET /shoal/v1/services/:id/history",
    "GET /shoal/v1/stacks/:name/history",
    "GET /shoal/v1/volumes",
    "GET /shoal/v1/volumes/:name",
    "GET /shoal/v1/quotas",
    "GET /shoal/v1/whoami",
    "POST /shoal/v1/dashboard/link",
  ],
  operator: [
    "GET /services/:id/logs",
    "GET /tasks/:id/logs",
    "POST /services/:id/update",
    "POST /shoal/v1/services/:id/plan",
    "GET /shoal/v1/stacks/:name/file",
    "POST /shoal/v1/services/:id/pause",
    "POST /shoal/v1/services/:id/resume",
    "POST /shoal/v1/services/:id/promote",
    "POST /shoal/v1/services/:id/abort",
    "GET /containers/:id/json",
    "GET /containers/:id/logs",
    "GET /containers/:id/stats",
    "GET /containers/:id/top",
    "POST /containers/:id/wait",
  ],
  deployer: [
    "POST /services/create",
    "DELETE /services/:id",
    "POST /shoal/v1/services/:id/rollback",
    "POST /shoal/v1/stacks/:name/plan",
    "POST /shoal/v1/stacks/:name/deploy",
    "POST /shoal/v1/stacks/:name/rollback/plan",
    "POST /shoal/v1/stacks/:name/rollback",
    "POST /networks/create",
    "DELETE /networks/:id",
    "POST /secrets/create",
    "POST /secrets/:id/update",
    "DELETE /secrets/:id",
    "POST /configs/create",
    "POST /configs/:id/update",
    "DELETE /configs/:id",
    "POST /volumes/create",
    "DELETE /volumes/:name",
    "DELETE /shoal/v1/volumes/:name",
    "POST /shoal/v1/volumes/:name/backup",
    "GET /shoal/v1/volumes/:name/snapshots",
    "POST /shoal/v1/volumes/:name/restore",
    "POST /shoal/v1/volumes/:name/verify",
    "GET /distribution/*",
    "POST /auth",
    "GET /shoal/v1/registry-logins",
    "POST /shoal/v1/registry-logins",
    "DELETE /shoal/v1/registry-logins/:name",
    "POST /containers/:id/exec",
    "POST /containers/:id/attach",
    "POST /containers/:id/resize",
    "HEAD /containers/:id/archive",
    "GET /containers/:id/archive",
    "PUT /containers/:id/archive",
    "GET /containers/:id/changes",
    "GET /containers/:id/export",
    "POST /exec/:id/start",
    "POST /exec/:id/resize",
    "GET /exec/:id/json",
  ],
};

export const userRoutes: ReadonlyMap<string, Role> = new Map(
  Object.entries(routesByRole).flatMap(([role, routes]) =>
    routes.map((route) => [route, role as Role] as const),
  ),
);

export function getRequiredRole({ method, path }: Pick<Route, "method" | "path">): Role {
  return userRoutes.get(`${method} ${path}`) ?? "admin";
}
