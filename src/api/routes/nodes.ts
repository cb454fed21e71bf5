/** Routes for swarm nodes. */

import type { Backend } from "../../backend/backend.ts";
import type { ManagerStatus } from "../../backend/nodes.ts";
import { nodeLoadsPath } from "../../backend/nodes.ts";
import { failure } from "../../lib/errors.ts";
import { filterInSteps } from "../../lib/steps.ts";
import { runInSlices } from "../../lib/time-slices.ts";
import type { Node } from "../../model/node.ts";
import type { ApiContext } from "../context.ts";
import { GoJsonReader } from "../convert/go-json-reader.ts";
import { readNodeSpec, writeNode } from "../convert/node.ts";
import {
  type Filters,
  lowercaseFilter,
  matchesExactly,
  matchesLabels,
  matchesPrefix,
  parseFilters,
  requireValues,
} from "../filters.ts";
import { sendJsonList } from "../json-list.ts";
import { clientSignal, sendJson, sendWarnings } from "../reply.ts";
import { getQuery, pathParameter, readJson, versionParameter } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

const nodeFilters = ["id", "name", "label", "node.label", "role", "membership"];

export function nodeRoutes(routes: RouteTable, { closing }: ApiContext): void {
  const createNodeWriter = (backend: Backend, managers: readonly ManagerStatus[]) => {
    const { cluster } = backend.system.swarm();
    return (node: Node) =>
      writeNode(
        node,
        managers.find((manager) => manager.nodeId === node.id),
        cluster,
      );
  };

  routes.get(
    "/nodes",
    { action: "list", resource: "node", role: "viewer", discovery: "manager" },
    async (request, reply) => {
      const rawFilters = parseFilters(getQuery(request).get("filters"), nodeFilters);
      const filters = lowercaseFilter(lowercaseFilter(rawFilters, "role"), "membership");
      requireValues(filters, "role", ["worker", "manager"]);
      requireValues(filters, "membership", ["accepted", "pending"]);
      const backend = getBackend(request);
      const [nodes, managers] = await Promise.all([backend.nodes.list(), backend.nodes.managers()]);
      const matching = await runInSlices(
        filterInSteps(nodes, (node) => nodeMatches(node, filters)),
      );
      return sendJsonList(reply, matching, createNodeWriter(backend, managers));
    },
  );

  routes.get(
    nodeLoadsPath,
    { action: "stats", resource: "node", role: "admin" },
    async (request, reply) => {
      const loads = [...(await getBackend(request).nodes.loads())].map(
        ([id, { cpuShare, memoryShare }]) => [id, { CPU: cpuShare, Memory: memoryShare }],
      );
      return sendJson(reply, Object.fromEntries(loads));
    },
  );

  routes.get(
    "/shoal/v1/nodes/forecast",
    { action: "simulate", resource: "node", role: "admin" },
    async (request, reply) => {
      const query = getQuery(request);
      const [without, drain] = [query.all("without"), query.all("drain")];
      if (without.length > 0 && drain.length > 0)
        throw failure("invalid", "specify either without or drain, but not both");
      const lostNodes = [...without, ...drain];
      if (lostNodes.length === 0)
        throw failure("invalid", "without: specify the nodes whose loss to simulate");
      const { keepsMajority, tasks } = await getBackend(request).nodes.forecast(
        lostNodes,
        clientSignal(request, reply, closing),
        drain.length > 0,
      );
      const write = (task: (typeof tasks)[number]) => ({
        Name: task.name,
        From: task.fromNodeId,
        To: task.toNodeId,
        AfterMs: task.afterMs,
        Reason: task.reason,
        Volumes: task.volumes,
      });
      return sendJsonList(reply, tasks, write, [
        `{"KeepsMajority":${keepsMajority},"Tasks":[`,
        "]}",
      ]);
    },
  );

  routes.get(
    "/nodes/:id",
    { action: "inspect", resource: "node", role: "viewer", discovery: "manager" },
    async (request, reply) => {
      const backend = getBackend(request);
      const node = await backend.nodes.get(pathParameter(request, "id"));
      return sendJson(reply, createNodeWriter(backend, await backend.nodes.managers())(node));
    },
  );

  routes.post(
    "/nodes/:id/update",
    { action: "update", resource: "node", role: "admin" },
    async (request, reply) => {
      const backend = getBackend(request);
      const spec = readNodeSpec(await readJson(request));
      const version = versionParameter(getQuery(request), "node");
      const warnings = await backend.nodes.update(pathParameter(request, "id"), version, spec);
      return sendWarnings(reply, warnings);
    },
  );

  routes.post(
    "/shoal/v1/nodes/review",
    { action: "simulate", resource: "node", role: "admin" },
    async (request, reply) => {
      const fields = GoJsonReader.root(await readJson(request), "node review", "NodeReview");
      const changes = fields.objects("Nodes", (entry) => ({
        reference: entry.text("ID"),
        spec: readNodeSpec(entry.raw("Spec")),
      }));
      fields.rejectUnknownFields();
      return sendJson(reply, await getBackend(request).nodes.review(changes));
    },
  );

  routes.post(
    "/shoal/v1/nodes/:id/fence",
    { action: "administer", resource: "node", role: "admin" },
    async (request, reply) =>
      sendJson(reply, {
        Tasks: await getBackend(request).nodes.fence(pathParameter(request, "id")),
      }),
  );

  routes.delete(
    "/nodes/:id",
    { action: "delete", resource: "node", role: "admin" },
    async (request, reply) => {
      const backend = getBackend(request);
      const isForced = getQuery(request).flag("force");
      const warnings = await backend.nodes.remove(pathParameter(request, "id"), isForced);
      return sendWarnings(reply, warnings);
    },
  );
}

/** As in Docker, `label` matches engine labels and `node.label` matches node labels. */
function nodeMatches(node: Node, filters: Filters): boolean {
  return (
    matchesPrefix(filters, "id", node.id) &&
    matchesPrefix(filters, "name", node.description?.hostname ?? "") &&
    matchesLabels(filters, "label", node.description?.engineLabels ?? {}) &&
    matchesLabels(filters, "node.label", node.spec.labels) &&
    matchesExactly(filters, "role", node.role) &&
    // Every node with a valid token is accepted, so there are no pending members.
    matchesExactly(filters, "membership", "accepted")
  );
}
