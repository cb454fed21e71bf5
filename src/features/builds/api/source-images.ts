/** The routes through which `shoal stack deploy` gets the images of a project. */
import { type ApiContext, requireManager } from "../../../api/context.ts";
import { clientSignal, sendJson } from "../../../api/reply.ts";
import { pathParameter, readJson } from "../../../api/request.ts";
import { getBackend } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import { streamRoute } from "../../../api/stream-routes.ts";
import { readQueries } from "../model/read-messages.ts";

export function sourceImageRoutes(routes: RouteTable, context: ApiContext): void {
  const path = "/shoal/v1/stacks/:name";
  const role = "deployer";

  routes.post(
    `${path}/images`,
    { action: "resolve", resource: "stack", role },
    async (request, reply) => {
      const backend = getBackend(request);
      requireManager(backend);
      const queries = readQueries(await readJson(request));
      const signal = clientSignal(request, reply, context.closing);
      const stack = pathParameter(request, "name");
      return sendJson(reply, { images: await backend.sourceImages.find(stack, queries, signal) });
    },
  );

  streamRoute(
    routes,
    context,
    `${path}/build`,
    { action: "import", resource: "stack", role },
    async (request) => {
      requireManager(request.backend);
      const serve = await request.backend.sourceImages.accept(request.pathParameter("name"));
      const { input, output } = request.open("application/octet-stream");
      if (input === null) output.end();
      else await serve(input, output);
    },
  );
}
