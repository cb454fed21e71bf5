/** Ping, version, info, events, disk usage. */
import type { FastifyInstance, FastifyReply } from "fastify";
import { failure } from "../../lib/errors.ts";
import type { EngineEvent } from "../../model/event.ts";
import { isBuildCache } from "../../model/image.ts";
import type { ApiContext } from "../context.ts";
import { eventLine } from "../convert/event.ts";
import { writeImageSummary } from "../convert/image.ts";
import { swarmHeader, writeInfo, writeVersion } from "../convert/system.ts";
import { parseTimestamp } from "../convert/time.ts";
import { writeVolume } from "../convert/volume.ts";
import {
  type Filters,
  matchesExactly,
  matchesLabels,
  matchesPrefix,
  parseFilters,
} from "../filters.ts";
import { clientSignal, openStream, sendJson } from "../reply.ts";
import { queryOf } from "../request.ts";
import { writeCachedStep } from "./build.ts";
import { nodeNetworkIds, summaryWithSizes } from "./containers.ts";

/** Filters that name an object of their type, by id or name. */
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
/** Events that say more behind a colon: `health_status: healthy`. */
const detailedEvents = ["exec_create", "exec_start", "health_status"];

/** The kinds of objects that disk usage can be asked for. */
const usageTypes = ["build-cache", "container", "image", "volume"];

export function systemRoutes(app: FastifyInstance, context: ApiContext): void {
  const { backend, clock } = context;

  const ping = (reply: FastifyReply, body: string) =>
    reply
      .header("builder-version", "2")
      .header("swarm", swarmHeader(backend.system.swarm()))
      .header("cache-control", "no-cache, no-store, must-revalidate")
      .header("pragma", "no-cache")
      .header("content-type", "text/plain; charset=utf-8")
      .send(body);
  app.head("/_ping", async (_request, reply) => {
    reply.header("content-length", "0");
    return ping(reply, "");
  });
  app.get("/_ping", async (_request, reply) => ping(reply, "OK"));

  app.options("/*", async (_request, reply) => reply.send());

  app.post("/shoal/v1/dashboard/link", async (_request, reply) =>
    sendJson(reply, { URL: await backend.dashboard.link() }),
  );

  app.get("/version", async (_request, reply) =>
    sendJson(reply, writeVersion(await backend.system.info())),
  );

  app.get("/info", async (_request, reply) => {
    const [info, containers, images] = await Promise.all([
      backend.system.info(),
      backend.containers.list(),
      backend.images.list(),
    ]);
    const active = containers.filter((container) => container.state === "running");
    const paused = active.filter((container) => container.paused).length;
    const counts = {
      ...{ running: active.length - paused, paused },
      stopped: containers.length - active.length,
      images: images.filter((image) => !isBuildCache(image)).length,
    };
    return sendJson(reply, writeInfo(info, backend.system.swarm(), counts, clock.now()));
  });

  app.get("/events", async (request, reply) => {
    const query = queryOf(request);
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
    const stream = openStream(reply, "application/json", signal);
    try {
      for await (const event of events) {
        if (eventMatches(event, filters)) await stream.write(eventLine(event));
        if (signal.aborted) break;
      }
    } catch (error) {
      if (!signal.aborted) context.log.warn({ error }, "a stream of events ended early");
    } finally {
      stream.end();
    }
    return reply;
  });

  app.get("/system/df", async (request, reply) => {
    const types = queryOf(request).all("type");
    for (const type of types) {
      if (!usageTypes.includes(type)) throw failure("invalid", `unknown object type: ${type}`);
    }
    const isWanted = (type: string) => types.length === 0 || types.includes(type);
    return sendJson(reply, {
      LayersSize: isWanted("image") ? (await backend.system.diskUsage()).layersBytes : 0,
      Images: isWanted("image") ? await imagesInUse() : null,
      Containers: isWanted("container") ? await containersInUse() : null,
      Volumes: isWanted("volume") ? await volumesInUse() : null,
      BuildCache: isWanted("build-cache")
        ? (await backend.builds.cache()).map(writeCachedStep)
        : null,
    });
  });

  async function imagesInUse(): Promise<readonly object[]> {
    const [images, usage] = await Promise.all([backend.images.list(), backend.images.usage()]);
    const own = images.filter((image) => !isBuildCache(image));
    return own.map((image) => writeImageSummary(image, usage.get(image.id) ?? null));
  }

  async function containersInUse(): Promise<readonly object[]> {
    const now = clock.now();
    const ids = await nodeNetworkIds(backend);
    const containers = await backend.containers.list();
    return await Promise.all(containers.map((one) => summaryWithSizes(backend, one, now, ids)));
  }

  async function volumesInUse(): Promise<readonly object[]> {
    const [volumes, containers] = await Promise.all([
      backend.volumes.list(),
      backend.containers.list(),
    ]);
    const written = volumes.map(async (volume) => ({
      ...writeVolume(volume),
      UsageData: {
        Size: await backend.volumes.bytes(volume),
        RefCount: containers.filter(({ mounts }) =>
          mounts.some(({ kind, source }) => kind === "volume" && source === volume.name),
        ).length,
      },
    }));
    return await Promise.all(written);
  }
}

/** A name with or without its tag means the image (moby daemon/events/filter.go). */
function isImage(image: string, name: string): boolean {
  return image === name || image.replace(/@.*$/, "").replace(/:[^:/]*$/, "") === name;
}

/** One event that is asked for without its details makes beginnings of names match, as in docker. */
function matchesAction(filters: Filters, action: string): boolean {
  const isShort = (filters.get("event") ?? []).some((name) => detailedEvents.includes(name));
  return (isShort ? matchesPrefix : matchesExactly)(filters, "event", action);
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
      const wanted = filters.get(type);
      if (wanted === undefined || wanted.length === 0) return true;
      if (type === "image" && event.type !== type) {
        const image = attributes["image"] ?? "";
        return event.type === "container" && wanted.some((name) => isImage(image, name));
      }
      const { name = "" } = attributes;
      return (
        event.type === type &&
        wanted.some((value) => actorId.startsWith(value) || name.startsWith(value))
      );
    })
  );
}
