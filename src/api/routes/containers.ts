/**
 * Routes that list, inspect and prune this node's containers. Routes that control them are in
 * container-control.ts.
 */

import type { FastifyReply, FastifyRequest } from "fastify";
import type { Backend } from "../../backend/backend.ts";
import { storageDriver } from "../../backend/system.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { TimeSlices } from "../../lib/time-slices.ts";
import type { Container } from "../../model/container.ts";
import { legacyLinks, linkNames } from "../../model/links.ts";
import { parseLogOptions } from "../../model/log-options.ts";
import { logDetails } from "../../patterns/log-patterns.ts";
import { listFilters, matchingContainers, prunableContainers } from "../container-filters.ts";
import type { ApiContext } from "../context.ts";
import { writeContainer, writeContainerSummary } from "../convert/container.ts";
import type { NodeNetworkIds } from "../convert/container-networks.ts";
import { isActive } from "../convert/container-state.ts";
import { containerForVersion, containerSummaryForVersion } from "../convert/versioned.ts";
import { sendJsonList } from "../json-list.ts";
import { readContainerTail, readLogsQuery, writeLogs } from "../logs.ts";
import { streamContentType } from "../process-stream.ts";
import { clientSignal, openStream, sendJson } from "../reply.ts";
import { getQuery, integerParameter, pathParameter } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { clientVersion, parseApiVersion } from "../version.ts";

/** The number of containers that are summarized concurrently for a list. */
const summaryBatchSize = 128;

export function containerRoutes(routes: RouteTable, context: ApiContext): void {
  const { clock, closing, log } = context;

  routes.get(
    "/containers/json",
    { action: "list", resource: "container", role: "viewer", discovery: "node" },
    async (request, reply) => {
      const backend = getBackend(request);
      const query = getQuery(request);
      const filters = listFilters(query.get("filters"));
      const limit = integerParameter(query, "limit") ?? 0;
      const containers = await matchingContainers(backend, filters);
      // As in Docker, a limit or a state filter implies `all`.
      const all = query.flag("all") || limit > 0 || filters.has("status") || filters.has("exited");
      const visibleContainers = containers
        .filter((container) => all || isActive(container))
        .sort((a, b) => b.createdAt - a.createdAt);
      const now = clock.now();
      const withSize = query.flag("size");
      const ids = await nodeNetworkIds(backend);
      const resolveImageId = createImageResolver(backend);
      const version = clientVersion(request.originalUrl);
      const links = linkNames(await backend.containers.list());
      const summarize = async (container: (typeof visibleContainers)[number]) => {
        const entry = await withCurrentImage(resolveImageId, container);
        const summary = withSize
          ? await summaryWithSizes(backend, entry, now, ids)
          : writeContainerSummary(entry, now, ids);
        const Names = [`/${entry.name}`, ...(links.get(entry.name) ?? [])];
        return containerSummaryForVersion({ ...summary, Names }, entry, version);
      };
      const listed = limit > 0 ? visibleContainers.slice(0, limit) : visibleContainers;
      const summaries: unknown[] = [];
      const slices = new TimeSlices();
      for (let offset = 0; offset < listed.length; offset += summaryBatchSize) {
        if (slices.isExpired()) await slices.next();
        summaries.push(
          ...(await Promise.all(listed.slice(offset, offset + summaryBatchSize).map(summarize))),
        );
      }
      return sendJsonList(reply, summaries, (summary) => summary);
    },
  );

  routes.post(
    "/containers/prune",
    { action: "prune", resource: "container", role: "admin" },
    async (request, reply) => {
      const backend = getBackend(request);
      const prunable = await prunableContainers(
        { ...context, backend },
        getQuery(request).get("filters"),
      );
      const removed: string[] = [];
      let bytes = 0;
      for (const { id } of prunable) {
        try {
          const { writableLayerBytes } = await backend.containers.files.sizes(id);
          await backend.containers.control.remove(id, { force: false, volumes: false });
          removed.push(id);
          bytes += writableLayerBytes;
        } catch (error) {
          // The container was started or removed in the meantime, or cannot be removed. Continue
          // with the others.
          log.warn({ id, error: errorMessage(error) }, "failed to prune a container");
        }
      }
      return sendJson(reply, { ContainersDeleted: removed, SpaceReclaimed: bytes });
    },
  );

  const inspect = async (request: FastifyRequest, reply: FastifyReply, reference: string) => {
    const backend = getBackend(request);
    const container = await backend.containers.get(await followLink(backend, reference));
    const execIds = backend.containers.execs.activeIds(container.id);
    const inspected = writeContainer(
      container,
      storageDriver,
      execIds,
      await nodeNetworkIds(backend),
    );
    const response = containerForVersion(inspected, clientVersion(request.originalUrl));
    const withSize = getQuery(request).flag("size");
    return sendJson(reply, withSize ? await withSizes(backend, container, response) : response);
  };
  routes.get(
    "/containers/:id/json",
    {
      action: "inspect",
      resource: "container",
      forwarded: true,
      role: "operator",
      discovery: "node",
    },
    (request, reply) => inspect(request, reply, pathParameter(request, "id")),
  );
  routes.get(
    "/containers/:id/:alias/json",
    { action: "inspect", resource: "container", role: "admin" },
    (request, reply) =>
      inspect(request, reply, `${pathParameter(request, "id")}/${pathParameter(request, "alias")}`),
  );

  routes.get(
    "/containers/:id/logs",
    { action: "logs", resource: "container", forwarded: true, role: "operator" },
    (request, reply) => sendContainerLogs(request, reply, closing),
  );

  routes.get(
    "/containers/:id/top",
    { action: "inspect", resource: "container", forwarded: true, role: "operator" },
    async (request, reply) => {
      const psArguments = getQuery(request).get("ps_args") || "-ef";
      const { titles, processes } = await getBackend(request).containers.top(
        pathParameter(request, "id"),
        psArguments,
      );
      return sendJson(reply, { Titles: titles, Processes: processes });
    },
  );
}

export async function sendContainerLogs(
  request: FastifyRequest,
  reply: FastifyReply,
  closing: AbortSignal,
): Promise<FastifyReply> {
  const backend = getBackend(request);
  const signal = clientSignal(request, reply, closing);
  const { logs, format } = readLogsQuery(getQuery(request), signal, readContainerTail);
  const container = await backend.containers.get(pathParameter(request, "id"));
  if (parseLogOptions(container.logDriver) === null) {
    // Check before the stream opens, so that the client receives an HTTP error instead of log
    // output.
    throw failure("not-implemented", "configured logging driver does not support reading");
  }
  const details = format.details
    ? Object.entries(await logDetails(container.logDriver, container))
        .map((pair) => pair.map(encodeURIComponent).join("="))
        .join(",")
    : "";
  const lines = backend.containers.logs(container.id, logs);
  const terminal = container.spec.tty;
  const type = streamContentType(terminal, parseApiVersion(request.originalUrl));
  const stream = openStream(reply, type, signal);
  await writeLogs(stream, lines, format, () => details, terminal);
  return reply;
}

/**
 * Resolves a link name, `PARENT/ALIAS`, to its target container. Returns any other reference
 * unchanged.
 */
async function followLink(backend: Backend, reference: string): Promise<string> {
  const [, name, alias] = /^\/?([^/]+)\/([^/]+)$/.exec(reference) ?? [];
  if (name === undefined) return reference;
  const parent = (await backend.containers.list()).find((entry) => entry.name === name);
  return legacyLinks(parent ?? {}).find((link) => link.alias === alias)?.target ?? reference;
}

/**
 * Returns a memoized function that resolves an image name to its current ID, or to null if it does
 * not exist.
 */
function createImageResolver(backend: Backend): (name: string) => Promise<string | null> {
  const imageIdCache = new Map<string, Promise<string | null>>();
  const find = async (name: string) => {
    try {
      return (await backend.images.get(name)).id;
    } catch (error) {
      if (error instanceof ShoalError && error.code === "not-found") return null;
      throw error;
    }
  };
  return (name) => {
    const image = imageIdCache.get(name) ?? find(name);
    imageIdCache.set(name, image);
    return image;
  };
}

/**
 * If the image name of a standalone container now refers to another image, replaces it with the
 * image ID. This shows users that the container is outdated.
 */
async function withCurrentImage(
  resolveImageId: (name: string) => Promise<string | null>,
  container: Container,
): Promise<Container> {
  const { host: hostConfig, imageId, imageRef } = container;
  if (hostConfig === undefined || (await resolveImageId(imageRef)) === imageId) return container;
  return { ...container, imageRef: imageId };
}

/** Returns a container's list entry, including its disk usage. */
export function summaryWithSizes(
  backend: Backend,
  container: Container,
  now: InstantMs,
  ids: NodeNetworkIds,
): Promise<object> {
  return withSizes(backend, container, writeContainerSummary(container, now, ids));
}

/** Returns the IDs of the node-local networks, such as `host` and `none`. */
export async function nodeNetworkIds(backend: Backend): Promise<NodeNetworkIds> {
  return new Map((await backend.networks.listLocal()).map(({ name, id }) => [name, id]));
}

/**
 * Adds the container's disk usage to `json`, unless the container has been removed in the meantime.
 */
async function withSizes(backend: Backend, { id }: Container, json: object): Promise<object> {
  try {
    const { writableLayerBytes: bytes, rootFilesystemBytes } =
      await backend.containers.files.sizes(id);
    return { ...json, SizeRw: bytes, SizeRootFs: rootFilesystemBytes };
  } catch (error) {
    if (error instanceof ShoalError && error.code === "not-found") return json;
    throw error;
  }
}
