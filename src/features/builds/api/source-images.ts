/** The routes through which `shoal stack deploy` gets the images of a project, and those for the output of builds. */
import type { FastifyReply, FastifyRequest } from "fastify";
import { type ApiContext, requireManager } from "../../../api/context.ts";
import { clientSignal, sendJson } from "../../../api/reply.ts";
import { pathParameter, readJson } from "../../../api/request.ts";
import { getBackend, getScope } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import { streamRoute } from "../../../api/stream-routes.ts";
import { failure } from "../../../lib/errors.ts";
import { stackLabel } from "../../access/model/user.ts";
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

  const listBuilds = (request: FastifyRequest, reply: FastifyReply, id: string | null) => {
    const name = pathParameter(request, "name");
    getScope(request).audit.noteTarget({ name, labels: { [stackLabel]: name } });
    const signal = clientSignal(request, reply, context.closing);
    return getBackend(request).sourceImages.listBuilds(name, id, signal);
  };
  routes.get(
    `${path}/builds`,
    { action: "inspect", resource: "stack", role: "operator" },
    async (request, reply) => sendJson(reply, await listBuilds(request, reply, null)),
  );
  routes.get(
    `${path}/builds/:build`,
    { action: "logs", resource: "stack", role: "operator" },
    async (request, reply) => {
      const id = pathParameter(request, "build");
      const { Builds, Warnings } = await listBuilds(request, reply, id);
      if (Builds[0] !== undefined) return sendJson(reply, Builds[0]);
      if (Warnings.length > 0)
        throw failure("unavailable", `reading build ${id}: ${Warnings.join("; ")}`);
      throw failure(
        "not-found",
        `build ${id} not found; only the latest builds of a stack are kept`,
      );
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
