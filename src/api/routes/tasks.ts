/**
 * Routes for tasks. `docker service create` polls the task list five times per second while it
 * waits.
 */

import type { Backend } from "../../backend/backend.ts";
import type { LoggedTask } from "../../features/logs/model/task-log.ts";
import { ShoalError } from "../../lib/errors.ts";
import { filterInSteps } from "../../lib/steps.ts";
import { runInSlices } from "../../lib/time-slices.ts";
import type { Network } from "../../model/network.ts";
import { type Task, taskName } from "../../model/task.ts";
import { taskStates } from "../../model/task-state.ts";
import type { ApiContext } from "../context.ts";
import { displayedDesiredState, serializeTask } from "../convert/task.ts";
import {
  booleanFilter,
  type Filters,
  lowercaseFilter,
  matchesExactly,
  matchesLabels,
  matchesPrefix,
  parseFilters,
  requireValues,
} from "../filters.ts";
import { sendJsonTexts } from "../json-list.ts";
import { readLogsQuery, readServiceTail, swarmDetails, writeLogs } from "../logs.ts";
import { streamContentType } from "../process-stream.ts";
import { clientSignal, openStream, sendJsonText } from "../reply.ts";
import { getQuery, pathParameter } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { parseApiVersion } from "../version.ts";

const taskFilters = [
  "id",
  "name",
  "label",
  "service",
  "node",
  "desired-state",
  "runtime",
  "_up-to-date",
];

export function taskRoutes(routes: RouteTable, { closing }: ApiContext): void {
  routes.get(
    "/tasks",
    { action: "list", resource: "task", role: "viewer", discovery: "manager" },
    async (request, reply) => {
      const backend = getBackend(request);
      const rawFilters = parseFilters(getQuery(request).get("filters"), taskFilters);
      const filters = lowercaseFilter(rawFilters, "desired-state");
      requireValues(filters, "desired-state", taskStates);
      const [serviceIds, nodeIds] = await Promise.all([
        resolveFilterIds(filters, "service", async (name) => (await backend.services.get(name)).id),
        resolveFilterIds(filters, "node", async (name) => (await resolveNode(backend, name)).id),
      ]);
      const isSelected = (task: Task) =>
        (serviceIds === null || serviceIds.has(task.serviceId)) &&
        (nodeIds === null || (task.nodeId !== null && nodeIds.has(task.nodeId))) &&
        taskMatches(task, filters);
      const [onlyService] = serviceIds?.size === 1 ? serviceIds : [];
      const [onlyNode] = nodeIds?.size === 1 ? nodeIds : [];
      const listed = await backend.tasks.list(onlyService, onlyNode);
      const matching = await runInSlices(filterInSteps(listed, isSelected));
      const tasks =
        booleanFilter(filters, "_up-to-date") === true
          ? await backend.tasks.upToDate(matching)
          : matching;
      const networks = await loadNetworks(backend, tasks);
      return sendJsonTexts(reply, tasks, (task) => serializeTask(task, networks));
    },
  );

  routes.get(
    "/tasks/:id",
    { action: "inspect", resource: "task", role: "viewer" },
    async (request, reply) => {
      const backend = getBackend(request);
      const reference = pathParameter(request, "id");
      try {
        const task = await backend.tasks.get(reference);
        return sendJsonText(reply, serializeTask(task, await loadNetworks(backend, [task])));
      } catch (error) {
        const isMissing = error instanceof ShoalError && error.code === "not-found";
        const removed = isMissing ? backend.logs.findRemovedTask(reference) : undefined;
        if (removed === undefined) throw error;
        return sendJsonText(reply, serializeRemovedTask(removed));
      }
    },
  );

  routes.get(
    "/tasks/:id/logs",
    { action: "logs", resource: "task", role: "operator" },
    async (request, reply) => {
      const backend = getBackend(request);
      const signal = clientSignal(request, reply, closing);
      const { logs, format } = readLogsQuery(getQuery(request), signal, readServiceTail);
      const task = await backend.tasks.get(pathParameter(request, "id"));
      const lines = backend.tasks.logs(task.id, logs);
      const terminal = task.spec.container.tty;
      const type = streamContentType(terminal, parseApiVersion(request.originalUrl));
      const stream = openStream(reply, type, signal);
      await writeLogs(stream, lines, format, swarmDetails, terminal);
      return reply;
    },
  );
}

/** Has the fields from which the Docker CLI builds the prefix of a log line. */
function serializeRemovedTask({ id, serviceId, slot, nodeId, createdAtMs }: LoggedTask): string {
  return JSON.stringify({
    ID: id,
    CreatedAt: new Date(createdAtMs).toISOString(),
    Spec: { ContainerSpec: {} },
    ServiceID: serviceId,
    ...(slot > 0 && { Slot: slot }),
    NodeID: nodeId,
    Status: { State: "remove", Message: "the task has been removed, and only its log remains" },
    DesiredState: "remove",
  });
}

function taskMatches(task: Task, filters: Filters): boolean {
  if (filters.size === 0) return true;
  return (
    matchesPrefix(filters, "id", task.id) &&
    (!filters.has("name") || matchesPrefix(filters, "name", taskName(task))) &&
    matchesLabels(filters, "label", task.serviceLabels) &&
    matchesExactly(filters, "desired-state", displayedDesiredState(task)) &&
    matchesExactly(filters, "runtime", "container")
  );
}

/**
 * Resolves the names and IDs in a filter to IDs. Returns null if the filter is absent. As in
 * Docker, an unknown reference is an error.
 */
async function resolveFilterIds(
  filters: Filters,
  name: string,
  resolve: (reference: string) => Promise<string>,
): Promise<ReadonlySet<string> | null> {
  const references = filters.get(name);
  if (references === undefined || references.length === 0) return null;
  return new Set(await Promise.all(references.map(resolve)));
}

function resolveNode(backend: Backend, name: string) {
  return backend.nodes.get(name === "self" ? backend.system.swarm().nodeId : name);
}

async function loadNetworks(
  backend: Backend,
  tasks: readonly Task[],
): Promise<ReadonlyMap<string, Network>> {
  // Skip listing the networks if no task has any. For many tasks, this check would cost more than
  // the listing.
  if (tasks.length <= 1_000 && tasks.every((task) => task.attachments.length === 0))
    return new Map();
  const networks = await backend.networks.list();
  return new Map(networks.map((network) => [network.id, network]));
}
