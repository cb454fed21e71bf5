/** Routes for ping, version, info and events. */

import type { FastifyReply } from "fastify";
import { failure } from "../../lib/errors.ts";
import type { EngineEvent } from "../../model/event.ts";
import { isBuildCache } from "../../model/image.ts";
import type { ApiContext } from "../context.ts";
import { eventLine } from "../convert/event.ts";
import { swarmHeader, writeInfo, writeVersion } from "../convert/system.ts";
import { parseTimestamp } from "../convert/time.ts";
import { infoForVersion } from "../convert/versioned.ts";
import {
  type Filters,
  matchesExactly,
  matchesLabels,
  matchesPrefix,
  parseFilters,
} from "../filters.ts";
import { clientSignal, openStream, sendJson } from "../reply.ts";
import { getQuery } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { clientVersion } from "../version.ts";
import { dashboardRoutes } from "./dashboard.ts";

/** The filters that select an object of a specific type by ID or name. */
const objectFilters = [
  "config",
  "container",
  "daemon",
  "image",
  "network",
  "node",
  "plugin",
  "secret",
  "service",
  "volume",
] as const;
const eventFilters = ["event", "label", "scope", "type", ...objectFilters];
/** The actions that have details after a colon, such as `health_status: healthy`. */
const detailedEvents = ["exec_create", "exec_start", "health_status"];

/** The formats in which a client may request events with the Accept header. */
const eventFormats = ["application/x-ndjson", "application/json-seq", "application/jsonl"];

export function systemRoutes(routes: RouteTable, context: ApiContext): void {
  const { clock } = context;

  const ping = (reply: FastifyReply, body: string) =>
    reply
      .header("builder-version", "2")
      .header("swarm", swarmHeader(getBackend(reply.request).system.swarm()))
      .header("cache-control", "no-cache, no-store, must-revalidate")
      .header("pragma", "no-cache")
      .header("content-type", "text/plain; charset=utf-8")
      .send(body);
  routes.head(
    "/_ping",
    { action: "ping", resource: "system", role: "viewer", discovery: "manager" },
    async (_request, reply) => {
      reply.header("content-length", "0");
      return ping(reply, "");
    },
  );
  routes.get(
    "/_ping",
    { action: "ping", resource: "system", role: "viewer", discovery: "manager" },
    async (_request, reply) => ping(reply, "OK"),
  );

  routes.add(
    { method: "OPTIONS", path: "/*", action: "ping", resource: "system", role: "admin" },
    async (_request, reply) => reply.send(),
  );

  dashboardRoutes(routes);

  routes.get(
    "/version",
    { action: "ping", resource: "system", role: "viewer", discovery: "manager" },
    async (request, reply) =>
      sendJson(reply, writeVersion(await getBackend(request).system.info())),
  );

  routes.get(
    "/info",
    { action: "inspect", resource: "system", role: "viewer", discovery: "node" },
    async (request, reply) => {
      const backend = getBackend(request);
      const [info, containers, images] = await Promise.all([
        backend.system.info(),
        backend.containers.list(),
        backend.images.list(),
      ]);
      const active = containers.filter((container) => container.state === "running");
      const paused = active.filter((container) => container.paused).length;
      const counts = {
        running: active.length - paused,
        paused,
        stopped: containers.length - active.length,
        images: images.filter((image) => !isBuildCache(image)).length,
      };
      const json = writeInfo(info, backend.system.swarm(), counts, clock.now());
      return sendJson(reply, infoForVersion(json, clientVersion(request.originalUrl)));
    },
  );

  routes.get(
    "/events",
    { action: "watch", resource: "event", role: "viewer", discovery: "both" },
    async (request, reply) => {
      const backend = getBackend(request);
      const query = getQuery(request);
      const filters = parseFilters(query.get("filters"), eventFilters);
      const signal = clientSignal(request, reply, context.closing);
      const sinceNs = parseTimestamp("since", query.get("since"));
      const untilNs = parseTimestamp("until", query.get("until"));
      if (sinceNs !== null && untilNs !== null && sinceNs > untilNs) {
        throw failure(
          "invalid",
          `\`since\` time (${query.get("since")}) cannot be after \`until\` time (${query.get("until")})`,
        );
      }
      const events = backend.system.events({ sinceNs, untilNs, signal });
      const version = clientVersion(request.originalUrl);
      const accepted = (request.headers.accept ?? "")
        .split(",")
        .map((type) => type.split(";")[0]?.trim() ?? "");
      const format =
        accepted.find((type) => eventFormats.includes(type)) ??
        (version.expectsFieldsRemovedIn("1.52") ? "application/json" : "application/x-ndjson");
      // RFC 7464 puts a record separator before each JSON text.
      const separator = format === "application/json-seq" ? "\x1e" : "";
      const stream = openStream(reply, format, signal);
      try {
        for await (const event of events) {
          const isSupportedByClient =
            version.supports("1.46") || event.type !== "image" || event.action !== "create";
          if (isSupportedByClient && eventMatches(event, filters)) {
            await stream.write(
              separator + eventLine(event, version.expectsFieldsRemovedIn("1.52")),
            );
          }
          if (signal.aborted) break;
        }
      } catch (error) {
        if (!signal.aborted) context.log.warn({ error }, "streaming events failed");
      } finally {
        stream.end();
      }
      return reply;
    },
  );
}

/** Matches an image name with or without its tag. See daemon/events/filter.go in moby. */
function matchesImage(image: string, name: string): boolean {
  return image === name || image.replace(/@.*$/, "").replace(/:[^:/]*$/, "") === name;
}

/**
 * As in Docker, if the filter names one of `detailedEvents` without details, all of its values
 * match by prefix.
 */
function matchesAction(filters: Filters, action: string): boolean {
  const matchesByPrefix = (filters.get("event") ?? []).some((name) =>
    detailedEvents.includes(name),
  );
  return (matchesByPrefix ? matchesPrefix : matchesExactly)(filters, "event", action);
}

function eventMatches(event: EngineEvent, filters: Filters): boolean {
  if (filters.size === 0) return true;
  const { actorId, attributes } = event;
  return (
    matchesExactly(filters, "type", event.type) &&
    matchesExactly(filters, "scope", event.scope) &&
    matchesAction(filters, event.action) &&
    matchesLabels(filters, "label", attributes) &&
    objectFilters.every((type) => {
      const filterValues = filters.get(type);
      if (filterValues === undefined || filterValues.length === 0) return true;
      if (type === "image" && event.type !== type) {
        const image = attributes["image"] ?? "";
        return event.type === "container" && filterValues.some((name) => matchesImage(image, name));
      }
      const { name = "" } = attributes;
      return (
        event.type === type &&
        filterValues.some((value) => actorId.startsWith(value) || name.startsWith(value))
      );
    })
  );
}
