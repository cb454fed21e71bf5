/** The routes for the reboot window and the reboots of nodes. */
import type { ApiContext } from "../../../api/context.ts";
import { GoJsonReader } from "../../../api/convert/go-json-reader.ts";
import { clientSignal, sendJson } from "../../../api/reply.ts";
import { getQuery, pathParameter, readJson } from "../../../api/request.ts";
import { getBackend, getScope } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import { failure } from "../../../lib/errors.ts";
import { rebootsApiPath } from "../model/status.ts";

const administer = { action: "administer", resource: "node", role: "admin" } as const;

export function rebootRoutes(routes: RouteTable, { closing }: ApiContext): void {
  routes.get(rebootsApiPath, { ...administer, action: "list" }, async (request, reply) =>
    sendJson(reply, await getBackend(request).reboots.status()),
  );
  routes.post(
    `${rebootsApiPath}/window`,
    { action: "update", resource: "swarm", role: "admin" },
    async (request, reply) => {
      getScope(request).audit.noteTarget({ name: "reboot window" });
      const fields = GoJsonReader.root(await readJson(request), "swarm update", "RebootWindow");
      if (!fields.has("Window")) throw failure("invalid", "swarm update: Window is required");
      const window = fields.text("Window");
      fields.rejectUnknownFields();
      return sendJson(reply, { Warnings: await getBackend(request).reboots.setWindow(window) });
    },
  );
  routes.post(`${rebootsApiPath}/abort`, administer, async (request, reply) => {
    const reboot = await getBackend(request).reboots.abort();
    getScope(request).audit.noteTarget({ name: reboot.Hostname });
    return sendJson(reply, reboot);
  });
  routes.post("/shoal/v1/nodes/:id/reboot", administer, async (request, reply) => {
    const [reference, isForced] = [pathParameter(request, "id"), getQuery(request).flag("force")];
    const signal = clientSignal(request, reply, closing);
    return sendJson(reply, await getBackend(request).reboots.begin(reference, isForced, signal));
  });
}
