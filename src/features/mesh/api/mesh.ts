/** The routes for the state of the mesh and for the paths between nodes. */
import { sendJson } from "../../../api/reply.ts";
import { getBackend } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import { meshApiPath, pathsApiPath } from "../model/status.ts";

const access = { action: "diagnose", resource: "node", role: "admin" } as const;

export function meshRoutes(routes: RouteTable): void {
  routes.get(meshApiPath, access, async (request, reply) =>
    sendJson(reply, await getBackend(request).mesh.status()),
  );
  routes.get(pathsApiPath, access, async (request, reply) => {
    const references = new URL(request.url, "http://localhost").searchParams.getAll("node");
    return sendJson(reply, await getBackend(request).mesh.paths(references));
  });
}
