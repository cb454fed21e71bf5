/** Kinds of things that do not exist yet: their lists are empty, so that clients that look everywhere go on. */

import { failure } from "../../lib/errors.ts";
import { parseFilters } from "../filters.ts";
import { sendJson } from "../reply.ts";
import { pathPart, queryOf } from "../request.ts";
import type { RouteTable } from "../route-table.ts";

export function emptyListRoutes(routes: RouteTable): void {
  routes.get("/plugins", { action: "list", resource: "plugin" }, async (request, reply) => {
    parseFilters(queryOf(request).get("filters"), ["capability", "enabled"]);
    return sendJson(reply, []);
  });
  routes.get("/plugins/*", { action: "inspect", resource: "plugin" }, async (request, reply) => {
    const path = pathPart(request, "*");
    if (!path.endsWith("/json")) return reply.callNotFound();
    throw failure("not-found", `plugin "${path.slice(0, -"/json".length)}" not found`);
  });
}
