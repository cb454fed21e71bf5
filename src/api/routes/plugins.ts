/** Routes for this node's managed plugins. A plugin's name may contain slashes. */
import type { FastifyReply, FastifyRequest } from "fastify";
import type { PluginPull, RegistryAccess } from "../../backend/plugins.ts";
import { failure } from "../../lib/errors.ts";
import { computeSettings, type Plugin } from "../../model/plugin.ts";
import type { ApiContext } from "../context.ts";
import { GoJsonReader } from "../convert/go-json-reader.ts";
import { writeProgress } from "../convert/progress.ts";
import { booleanFilter, matchesExactly, parseFilters } from "../filters.ts";
import { clientSignal, sendEmpty, sendJson } from "../reply.ts";
import { bodyStream, getQuery, pathParameter, readJson } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { sendLines } from "../stream-lines.ts";
import { getCredentials } from "./registry.ts";

export function pluginRoutes(routes: RouteTable, context: ApiContext): void {
  const resource = "plugin";

  routes.get("/plugins", { action: "list", resource, role: "admin" }, async (request, reply) => {
    const { plugins } = getBackend(request);
    const filters = parseFilters(getQuery(request).get("filters"), ["capability", "enabled"]);
    const enabled = booleanFilter(filters, "enabled");
    const matching = (await plugins.list()).filter(
      (plugin) =>
        (enabled === null || plugin.enabled === enabled) &&
        matchesExactly(filters, "capability", "volumedriver"),
    );
    return sendJson(reply, matching.map(writePlugin));
  });

  routes.get(
    "/plugins/privileges",
    { action: "resolve", resource, role: "admin" },
    async (request, reply) => {
      const { plugins } = getBackend(request);
      const access = readAccess(request, reply, context);
      return sendJson(reply, await plugins.privileges(getQuery(request).get("remote"), access));
    },
  );

  routes.get(
    "/plugins/*",
    { action: "inspect", resource, role: "admin" },
    async (request, reply) => {
      const { plugins } = getBackend(request);
      const { name, operation } = splitPath(request);
      if (operation !== "json") return reply.callNotFound();
      return sendJson(reply, writePlugin(await plugins.get(name)));
    },
  );

  routes.post(
    "/plugins/create",
    { action: "create", resource, role: "admin" },
    async (request, reply) => {
      const { plugins } = getBackend(request);
      await plugins.create(getQuery(request).get("name"), bodyStream(request));
      return sendEmpty(reply, 204);
    },
  );

  routes.post(
    "/plugins/pull",
    { action: "create", resource, role: "admin" },
    async (request, reply) => {
      const { plugins } = getBackend(request);
      const pull = await readPull(request, reply, context);
      const name = plugins.localName(pull.remote, getQuery(request).get("name"));
      // The Docker CLI uses this name to configure and enable the plugin.
      reply.header("Docker-Plugin-Name", name);
      return await sendLines(plugins.pull(name, pull), writeProgress, pull.signal, reply);
    },
  );

  routes.post("/plugins/*", { action: "update", resource, role: "admin" }, (request, reply) =>
    updatePlugin(request, reply, context),
  );

  routes.delete(
    "/plugins/*",
    { action: "delete", resource, role: "admin" },
    async (request, reply) => {
      const { plugins } = getBackend(request);
      await plugins.remove(pathParameter(request, "*"), getQuery(request).flag("force"));
      return sendEmpty(reply, 200);
    },
  );
}

async function updatePlugin(request: FastifyRequest, reply: FastifyReply, context: ApiContext) {
  const { plugins } = getBackend(request);
  const { name, operation } = splitPath(request);
  const query = getQuery(request);
  switch (operation) {
    case "enable": {
      const seconds = query.get("timeout") || "0";
      if (!/^\d{1,6}$/.test(seconds)) {
        throw failure("invalid", `invalid timeout "${seconds}": it must be a number of seconds`);
      }
      await plugins.enable(name, Number(seconds) * 1000);
      return sendEmpty(reply, 200);
    }
    case "disable":
      await plugins.disable(name, query.flag("force"));
      return sendEmpty(reply, 200);
    case "set": {
      const body = GoJsonReader.root({ Settings: await readJson(request) }, "plugin set", "Plugin");
      await plugins.set(name, body.strings("Settings"));
      return sendEmpty(reply, 204);
    }
    case "upgrade": {
      const pull = await readPull(request, reply, context);
      return await sendLines(plugins.upgrade(name, pull), writeProgress, pull.signal, reply);
    }
    case "push": {
      const access = readAccess(request, reply, context);
      return await sendLines(plugins.push(name, access), writeProgress, access.signal, reply);
    }
    default:
      return reply.callNotFound();
  }
}

/** Splits a path of the form `NAME/OPERATION`. */
function splitPath(request: FastifyRequest): { name: string; operation: string } {
  const path = pathParameter(request, "*");
  const slash = path.lastIndexOf("/");
  if (slash < 0) return { name: path, operation: "" };
  return { name: path.slice(0, slash), operation: path.slice(slash + 1) };
}

function readAccess(
  request: FastifyRequest,
  reply: FastifyReply,
  { closing }: ApiContext,
): RegistryAccess {
  return { credentials: getCredentials(request), signal: clientSignal(request, reply, closing) };
}

async function readPull(
  request: FastifyRequest,
  reply: FastifyReply,
  context: ApiContext,
): Promise<PluginPull> {
  const body = GoJsonReader.root({ Privileges: await readJson(request) }, "plugin pull", "Plugin");
  const privileges = body.objects("Privileges", (privilege) => ({
    Name: privilege.text("Name"),
    Description: privilege.text("Description"),
    Value: privilege.strings("Value"),
  }));
  const remote = getQuery(request).get("remote");
  return { remote, privileges, ...readAccess(request, reply, context) };
}

function writePlugin(plugin: Plugin): object {
  return {
    Config: plugin.content.config,
    Enabled: plugin.enabled,
    Id: plugin.id,
    Name: plugin.name,
    PluginReference: plugin.reference || plugin.name,
    Settings: computeSettings(plugin),
  };
}
