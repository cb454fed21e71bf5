/** Routes for services, including the explanation of their task placement. */

import type { FastifyRequest } from "fastify";
import type { TaskExplanation } from "../../backend/services.ts";
import { failure } from "../../lib/errors.ts";
import { filterInSteps } from "../../lib/steps.ts";
import { runInSlices } from "../../lib/time-slices.ts";
import { getLogPatterns } from "../../model/log-options.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import { checkLogPatterns } from "../../patterns/log-patterns.ts";
import type { ApiContext } from "../context.ts";
import { nullIfEmpty } from "../convert/omit-empty.ts";
import { writeService } from "../convert/service.ts";
import { writeServiceHealth } from "../convert/service-health.ts";
import { readServiceSpec } from "../convert/service-spec.ts";
import { formatTime } from "../convert/time.ts";
import {
  type Filters,
  matchesExactly,
  matchesLabels,
  matchesPrefix,
  parseFilters,
} from "../filters.ts";
import { sendJsonList } from "../json-list.ts";
import { readLogsQuery, readServiceTail, swarmDetails, writeLogs } from "../logs.ts";
import { streamContentType } from "../process-stream.ts";
import { clientSignal, openStream, sendEmpty, sendJson } from "../reply.ts";
import {
  getQuery,
  getRegistryAuth,
  pathParameter,
  readJson,
  strictFlag,
  versionParameter,
} from "../request.ts";
import { getBackend, getScope } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { parseApiVersion } from "../version.ts";

const serviceFilters = ["id", "name", "label", "mode", "runtime"];

export function serviceRoutes(routes: RouteTable, { closing, failedLookups }: ApiContext): void {
  routes.get(
    "/services",
    { action: "list", resource: "service", role: "viewer", discovery: "manager" },
    async (request, reply) => {
      const backend = getBackend(request);
      const query = getQuery(request);
      const filters = parseFilters(query.get("filters"), serviceFilters);
      const all = await backend.services.list();
      const services = await runInSlices(
        filterInSteps(all, (service) => serviceMatches(service, filters)),
      );
      const counts = strictFlag(query, "status")
        ? await backend.services.counts(services.map(({ id }) => id))
        : null;
      const zeroCounts = { running: 0, desired: 0, completed: 0 };
      const defaults = strictFlag(query, "insertDefaults");
      return sendJsonList(reply, services, (service) =>
        writeService(service, {
          counts: counts === null ? null : (counts.get(service.id) ?? zeroCounts),
          defaults,
        }),
      );
    },
  );

  routes.post(
    "/services/create",
    { action: "create", resource: "service", role: "deployer" },
    async (request, reply) => {
      const backend = getBackend(request);
      const spec = readServiceSpec(await readJson(request), "service create");
      getScope(request).audit.noteTarget(spec);
      // A new service has no digest to keep, and the failure must not count for a later update.
      failedLookups.take(request, spec.task.container.image);
      await checkLogPatterns(spec.task.logDriver);
      const { id, warnings } = await backend.services.create(withRegistryAuth(spec, request));
      return sendJson(reply, { ID: id, Warnings: nullIfEmpty(warnings) }, 201);
    },
  );

  routes.get(
    "/services/:id",
    { action: "inspect", resource: "service", role: "viewer" },
    async (request, reply) => {
      const backend = getBackend(request);
      const service = await backend.services.get(pathParameter(request, "id"));
      const defaults = strictFlag(getQuery(request), "insertDefaults");
      return sendJson(reply, writeService(service, { defaults }));
    },
  );

  routes.post(
    "/services/:id/update",
    { action: "update", resource: "service", role: "operator" },
    async (request, reply) => {
      const backend = getBackend(request);
      const query = getQuery(request);
      const body = await readJson(request);
      const version = versionParameter(query, "service");
      const rollback = readRollback(query.get("rollback"));
      // For a rollback, the Docker CLI also sends the current spec, which is ignored.
      const spec = rollback ? null : readServiceSpec(body, "service update");
      if (spec !== null && getLogPatterns(spec.task.logDriver).length > 0) {
        const stored = await backend.services.get(pathParameter(request, "id"));
        await checkLogPatterns(spec.task.logDriver, stored.spec.task.logDriver);
      }
      const newSpec = spec === null ? null : withRegistryAuth(spec, request);
      const lookupError = spec && failedLookups.take(request, spec.task.container.image);
      const result = await backend.services.update(pathParameter(request, "id"), version, newSpec, {
        rollback,
        registryAuthFrom: readAuthFrom(query.get("registryAuthFrom")),
        ...(spec !== null && omitsReplicas(body) && { omitsReplicas: true }),
        ...(typeof lookupError === "string" && { lookupError }),
      });
      return sendJson(reply, { Warnings: nullIfEmpty(result.warnings) });
    },
  );

  routes.delete(
    "/services/:id",
    { action: "delete", resource: "service", role: "deployer" },
    async (request, reply) => {
      const backend = getBackend(request);
      await backend.services.remove(pathParameter(request, "id"));
      return sendEmpty(reply, 200);
    },
  );

  routes.get(
    "/services/:id/logs",
    { action: "logs", resource: "service", role: "operator" },
    async (request, reply) => {
      const backend = getBackend(request);
      const signal = clientSignal(request, reply, closing);
      const { logs, format } = readLogsQuery(getQuery(request), signal, readServiceTail);
      const service = await backend.services.get(pathParameter(request, "id"));
      const lines = backend.services.logs(service.id, logs);
      const terminal = service.spec.task.container.tty;
      const type = streamContentType(terminal, parseApiVersion(request.originalUrl));
      const stream = openStream(reply, type, signal);
      await writeLogs(stream, lines, format, swarmDetails, terminal);
      return reply;
    },
  );

  routes.get(
    "/shoal/v1/services/:id/explain",
    { action: "inspect", resource: "service", role: "viewer" },
    async (request, reply) => {
      const backend = getBackend(request);
      const tasks = await backend.services.explain(pathParameter(request, "id"));
      const [health] = (await backend.services.health(pathParameter(request, "id"))).values();
      const verdict = JSON.stringify(health === undefined ? null : writeServiceHealth(health));
      const scaling = await backend.services.scaling(pathParameter(request, "id"), false);
      const head = `"Health":${verdict}${scaling ? `,"Scaling":${JSON.stringify(scaling)}` : ""}`;
      return sendJsonList(reply, tasks, writeExplanation, [`{${head},"Tasks":[`, "]}"]);
    },
  );

  routes.get(
    "/shoal/v1/services/:id/scaling",
    { action: "stats", resource: "service", role: "admin" },
    async (request, reply) =>
      sendJson(
        reply,
        await getBackend(request).services.scaling(pathParameter(request, "id"), true),
      ),
  );

  routes.get(
    "/shoal/v1/services/health",
    { action: "list", resource: "service", role: "viewer" },
    async (request, reply) => {
      const verdicts = await getBackend(request).services.health(null);
      return sendJsonList(reply, verdicts, ([ID, health]) => ({
        ID,
        ...writeServiceHealth(health),
      }));
    },
  );
}

function serviceMatches(service: Service, filters: Filters): boolean {
  return (
    matchesPrefix(filters, "id", service.id) &&
    matchesPrefix(filters, "name", service.spec.name) &&
    matchesLabels(filters, "label", service.spec.labels) &&
    matchesExactly(filters, "mode", service.spec.mode.kind) &&
    matchesExactly(filters, "runtime", "container")
  );
}

/** Stores the client's registry credentials in the spec, so that nodes can pull the image. */
function withRegistryAuth(spec: ServiceSpec, request: FastifyRequest): ServiceSpec {
  const registryAuth = getRegistryAuth(request);
  const { task } = spec;
  return { ...spec, task: { ...task, container: { ...task.container, registryAuth } } };
}

/** `docker stack deploy` sends this for a service without `replicas`. */
function omitsReplicas(body: unknown): boolean {
  const mode = (body as { Mode?: { Replicated?: { Replicas?: unknown } } }).Mode?.Replicated;
  return mode != null && mode.Replicas == null;
}

function readAuthFrom(text: string): "spec" | "previous-spec" {
  if (text === "" || text === "spec") return "spec";
  if (text === "previous-spec") return text;
  throw failure("invalid", `unsupported registryAuthFrom value: "${text}"`);
}

export function readRollback(text: string): boolean {
  if (text === "" || text === "none") return false;
  if (text === "previous") return true;
  throw failure("invalid", `unrecognized rollback option ${text}`);
}

function writeExplanation(task: TaskExplanation): object {
  return {
    TaskID: task.taskId,
    TaskName: task.taskName,
    State: task.state,
    DesiredState: task.desired,
    NodeID: task.nodeId,
    NodeName: task.nodeName,
    Reason: task.reason,
    Since: formatTime(task.sinceMs as Parameters<typeof formatTime>[0]),
    Nodes: task.nodes.map((node) => ({
      NodeID: node.nodeId,
      NodeName: node.nodeName,
      Fits: node.fits,
      Filter: node.filter,
      Reason: node.reason,
    })),
  };
}
