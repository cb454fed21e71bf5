/** The route that wakes a service. It is a Shoal extension to the Docker API. */
import { sendEmpty } from "../../../api/reply.ts";
import { pathParameter } from "../../../api/request.ts";
import { getBackend } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";

export function wakeRoutes(routes: RouteTable): void {
  routes.post(
    "/shoal/v1/services/:id/wake",
    { action: "update", resource: "service", role: "operator" },
    async (request, reply) => {
      await getBackend(request).services.wake(pathParameter(request, "id"));
      return sendEmpty(reply, 200);
    },
  );
}
