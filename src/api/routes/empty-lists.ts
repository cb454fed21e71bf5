/**
 * Routes for unsupported object types. They return empty lists, so that clients that query every
 * type do not fail.
 */

import { failure } from "../../lib/errors.ts";
import { parseFilters } from "../filters.ts";
import { sendJson } from "../reply.ts";
import { getQuery, pathParameter } from "../request.ts";
import type { RouteTable } from "../route-table.ts";

export function emptyListRoutes(routes: RouteTable): void {
  routes.get("/plugins", { action: "list", resource: "plugin" }, async (request, reply) => {
    parseFilters(getQuery(request).get("filters"), ["capability", "enabled"]);
    return sendJson(reply, []);
  });
  routes.get("/plugins/*", { action: "inspect", resource: "plugin" }, async (request, reply) => {
    const path = pathParameter(request, "*");
    if (!path.endsWith("/json")) return reply.callNotFound();
    throw failure("not-found", `plugin "${path.slice(0, -"/json".length)}" not found`);
  });
}
