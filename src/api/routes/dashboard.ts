/** Routes for dashboard sign-in, and for the data that a dashboard reads from each node. */
import { taskEventsPath, taskUsagePath } from "../../backend/system.ts";
import type { ApiContext } from "../context.ts";
import { sendJson } from "../reply.ts";
import { getQuery } from "../request.ts";
import { getScope } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

export function dashboardRoutes(routes: RouteTable, { backend }: ApiContext): void {
  routes.post(
    "/shoal/v1/dashboard/link",
    { action: "login", resource: "dashboard" },
    async (request, reply) => {
      const { principal } = getScope(request);
      return sendJson(reply, { URL: await backend.dashboard.createSignInLink(principal) });
    },
  );

  routes.delete(
    "/shoal/v1/dashboard/sign-ins",
    { action: "delete", resource: "dashboard" },
    async (_request, reply) => {
      await backend.dashboard.signOutAll();
      return reply.code(204).send();
    },
  );

  const stats = { action: "stats", resource: "dashboard" } as const;
  routes.get(taskUsagePath, stats, async (request, reply) =>
    sendJson(reply, backend.dashboard.readTaskUsage(getQuery(request).get("service"))),
  );
  routes.get(taskEventsPath, stats, async (_request, reply) =>
    sendJson(reply, await backend.dashboard.readTaskEvents()),
  );
}
