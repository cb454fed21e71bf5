/** Routes for dashboard sign-in, and for the data that a dashboard reads from each node. */
import { taskEventsPath, taskUsagePath } from "../../backend/system.ts";
import { sendJson } from "../reply.ts";
import { getQuery } from "../request.ts";
import { getBackend, getScope } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

export function dashboardRoutes(routes: RouteTable): void {
  routes.post(
    "/shoal/v1/dashboard/link",
    { action: "login", resource: "dashboard", role: "viewer" },
    async (request, reply) => {
      const { principal } = getScope(request);
      return sendJson(reply, {
        URL: await getBackend(request).dashboard.createSignInLink(principal),
      });
    },
  );

  routes.delete(
    "/shoal/v1/dashboard/sign-ins",
    { action: "delete", resource: "dashboard", role: "admin" },
    async (request, reply) => {
      await getBackend(request).dashboard.signOutAll();
      return reply.code(204).send();
    },
  );

  const stats = { action: "stats", resource: "dashboard" } as const;
  routes.get(taskUsagePath, { ...stats, role: "admin" }, async (request, reply) =>
    sendJson(reply, getBackend(request).dashboard.readTaskUsage(getQuery(request).get("service"))),
  );
  routes.get(taskEventsPath, { ...stats, role: "admin" }, async (request, reply) =>
    sendJson(reply, await getBackend(request).dashboard.readTaskEvents()),
  );
}
