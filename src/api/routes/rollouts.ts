/** Routes that control the update of a service. These are Shoal extensions to the Docker API. */
import { rolloutOperations } from "../../model/service.ts";
import { sendEmpty } from "../reply.ts";
import { pathParameter } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

export function rolloutRoutes(routes: RouteTable): void {
  for (const operation of rolloutOperations) {
    routes.post(
      `/shoal/v1/services/:id/${operation}`,
      { action: "update", resource: "service", role: "operator" },
      async (request, reply) => {
        await getBackend(request).services.controlRollout(pathParameter(request, "id"), operation);
        return sendEmpty(reply, 200);
      },
    );
  }
}
