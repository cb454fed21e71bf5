/** Routes for this node's images. */

import type { FastifyReply, FastifyRequest } from "fastify";
import type { Backend } from "../../backend/backend.ts";
import type { ImageBackend, RemovedImage } from "../../backend/images.ts";
import { storageDriver } from "../../backend/system.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { clientMessage } from "../../lib/go-errors.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";
import { isSourceTag } from "../../specs/image/retention.ts";
import type { ApiContext } from "../context.ts";
import { writeHistory, writeImage, writeImageSummary } from "../convert/image.ts";
import { imageForVersion, imageSummaryForVersion } from "../convert/versioned.ts";
import { matchingImages, pruneOptions } from "../image-filters.ts";
import { clientSignal, openStream, sendEmpty, sendJson } from "../reply.ts";
import { bodyStream, getQuery, pathParameter, type Query } from "../request.ts";
import { getBackend, getScope } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { clientVersion } from "../version.ts";
import { pushRoute } from "./push.ts";
import { pullRoute } from "./registry.ts";

/** The backend of a deployer has only the images of its stacks. */
const forBuilders = { resource: "image", role: "deployer", grant: "build" } as const;

export function imageRoutes(routes: RouteTable, context: ApiContext): void {
  routes.get("/images/json", { action: "list", ...forBuilders }, async (request, reply) => {
    const query = getQuery(request);
    const backend = getBackend(request);
    const images = await matchingImages(
      { ...context, backend },
      query.get("filters"),
      query.flag("all"),
    );
    const version = clientVersion(request.originalUrl);
    const usages = await backend.images.usage();
    const summaries = images.map((image) => {
      const { containers = 0, sharedBytes = 0 } = usages.get(image.id) ?? {};
      const summary = writeImageSummary(image, {
        ...(version.supports("1.51") && { containers }),
        ...(query.flag("shared-size") && { sharedBytes }),
      });
      return imageSummaryForVersion(summary, version);
    });
    return sendJson(reply, summaries);
  });

  routes.post("/images/load", { action: "import", ...forBuilders }, async (request, reply) => {
    const signal = clientSignal(request, reply, context.closing);
    const platform = getPlatforms(request);
    const { audit, backend } = getScope(request);
    const noteNames = (names: readonly string[]) => audit.noteImages(names);
    const loaded = backend.images
      .load(bodyStream(request), platform, { noteNames })
      [Symbol.asyncIterator]();
    const first = loaded.next();
    // Wait for the first result before responding, because a client may stop uploading once it
    // receives a response.
    await first.catch((error: unknown) => {
      audit.noteError(error);
      audit.noteFailure();
    });
    // As in Docker, all errors are reported in the stream, which is the only place where clients
    // look for them.
    const stream = openStream(reply, "application/json", signal);
    try {
      for (let next = await first; next.done !== true; next = await loaded.next()) {
        await stream.write(`${JSON.stringify({ stream: `${next.value}\n` })}\n`);
      }
    } catch (error) {
      const message = clientMessage(error);
      await stream.write(`${JSON.stringify({ errorDetail: { message }, error: message })}\n`);
    } finally {
      stream.end();
    }
    return reply;
  });

  routes.post("/images/create", { action: "create", ...forBuilders }, async (request, reply) => {
    const backend = getBackend(request);
    const query = getQuery(request);
    if (query.get("fromImage") !== "") return await pullRoute(request, reply, context);
    const signal = clientSignal(request, reply, context.closing);
    const source = query.get("fromSrc");
    const options = importOptions(query);
    getScope(request).audit.noteImages([options.reference ?? ""]);
    // As in dockerd, a URL without a scheme uses HTTP.
    const url = source.includes("://") ? source : `http://${source}`;
    const archive =
      source === "-" ? bodyStream(request) : await backend.registry.download(url, signal);
    const id = await backend.images.importRoot(archive, options);
    const stream = openStream(reply, "application/json", signal);
    await stream.write(`${JSON.stringify({ status: id })}\n`);
    stream.end();
    return reply;
  });

  routes.get("/images/get", { action: "export", ...forBuilders }, async (request, reply) => {
    return sendImageArchive(getQuery(request).all("names"), request, reply, context);
  });

  routes.post(
    "/images/prune",
    { action: "prune", resource: "image", role: "admin" },
    async (request, reply) => {
      const backend = getBackend(request);
      const options = pruneOptions(context, getQuery(request).get("filters"));
      const retained = await backend.listRetainedImages();
      const { removed, reclaimedBytes } = await backend.images.prune({ ...options, retained });
      return sendJson(reply, {
        ImagesDeleted: removed.length === 0 ? null : removed.map(writeRemoved),
        SpaceReclaimed: reclaimedBytes,
      });
    },
  );

  // An image name may contain slashes, so match a wildcard and take the operation from its last
  // segment.
  routes.get("/images/*", { action: "export", ...forBuilders }, async (request, reply) => {
    const backend = getBackend(request);
    const { name, verb } = splitNameAndVerb(request);
    const platform = getPlatform(getQuery(request));
    if (verb === "json") {
      const image = await backend.images.get(name, platform);
      const inspected = writeImage(image, storageDriver);
      return sendJson(reply, imageForVersion(inspected, clientVersion(request.originalUrl)));
    }
    if (verb === "history") {
      return sendJson(reply, writeHistory(await backend.images.history(name, platform)));
    }
    if (verb === "get") return sendImageArchive([name], request, reply, context);
    return reply.callNotFound();
  });

  routes.post("/images/*", { action: "update", ...forBuilders }, async (request, reply) => {
    const { name, verb } = splitNameAndVerb(request);
    const backend = getBackend(request);
    const { audit } = getScope(request);
    if (verb === "push") {
      const tag = getQuery(request).get("tag");
      audit.noteImages([tag === "" ? name : `${name}:${tag}`]);
      await requirePlatform(name, getQuery(request), backend);
      return await pushRoute(name, request, reply, context);
    }
    if (verb !== "tag") return reply.callNotFound();
    const query = getQuery(request);
    const tag = query.get("tag");
    const repository = query.get("repo");
    const target = tag === "" ? repository : `${repository}:${tag}`;
    audit.noteImages([target]);
    await backend.images.tag(name, target);
    return sendEmpty(reply, 201);
  });

  routes.delete("/images/*", { action: "delete", ...forBuilders }, async (request, reply) => {
    const backend = getBackend(request);
    const query = getQuery(request);
    const reference = pathParameter(request, "*");
    const platform = getPlatform(query);
    const prune = !query.flag("noprune");
    const mayRemoveParents = prune && (await hasUntaggedParent(backend.images, reference));
    const force = query.flag("force");
    const { id, tags } = await backend.images.get(reference, platform);
    // The swarm has built or copied such an image. Removing one of these tags is an ordinary untag.
    const withSourceTags = tags.length > 0 && tags.every(isSourceTag) && !isSourceTag(reference);
    if (withSourceTags && !force && (await backend.listRetainedImages()).has(id)) {
      throw failure(
        "conflict",
        `conflict: unable to remove ${reference} (must be forced) - a service or one of its revisions uses the image`,
      );
    }
    const removed = await backend.images.remove(reference, {
      force,
      prune,
      platform,
      ...(withSourceTags && { withSourceTags }),
      ...(mayRemoveParents && { retained: await backend.listRetainedImages() }),
    });
    return sendJson(reply, removed.map(writeRemoved));
  });
}

async function hasUntaggedParent(images: ImageBackend, reference: string): Promise<boolean> {
  const { parentId } = await images.get(reference);
  return parentId !== undefined && (await images.get(parentId)).tags.length === 0;
}

/** Streams the archive for `docker save`. */
async function sendImageArchive(
  names: readonly string[],
  request: FastifyRequest,
  reply: FastifyReply,
  { closing, log }: ApiContext,
): Promise<FastifyReply> {
  if (names.length === 0) throw failure("invalid", "no image specified");
  const signal = clientSignal(request, reply, closing);
  const platform = getPlatforms(request);
  const archive = getBackend(request).images.save(names, platform)[Symbol.asyncIterator]();
  // Read the first chunk before sending the headers, so that an early error can still set the HTTP
  // status.
  let next = await archive.next();
  const stream = openStream(reply, "application/x-tar", signal);
  try {
    while (next.done !== true && !signal.aborted) {
      await stream.write(next.value);
      next = await archive.next();
    }
    stream.end();
  } catch (error) {
    // Aborting the connection is the only way to signal that the archive is incomplete.
    log.warn({ error, names }, "saving images failed");
    reply.raw.destroy();
  } finally {
    await archive.return?.();
  }
  return reply;
}

/**
 * Throws if the tagged image does not match the requested platform. Each tag refers to an image for
 * a single platform.
 */
async function requirePlatform(name: string, query: Query, backend: Backend): Promise<void> {
  const platform = getPlatform(query);
  if (platform === null) return;
  const tag = query.get("tag");
  if (tag === "") throw failure("invalid", "platform cannot be combined with a push of all tags");
  await backend.images.get(`${name}:${tag}`, platform);
}

function writeRemoved(entry: RemovedImage): object {
  return "untagged" in entry ? { Untagged: entry.untagged } : { Deleted: entry.deleted };
}

/** Returns the single platform that a request specifies, or null. */
function getPlatform(query: Query): string | null {
  const [text = "", other] = [...query.all("platform"), ...query.all("platforms")];
  if (other !== undefined) throw failure("invalid", "multiple platform parameters not supported");
  return readPlatform(text) || null;
}

/**
 * Returns the platforms of a save or load as a comma-separated list. API 1.52 allows more than one.
 */
function getPlatforms(request: FastifyRequest): string | null {
  const query = getQuery(request);
  if (!clientVersion(request.originalUrl).supports("1.52")) return getPlatform(query);
  return query.all("platform").map(readPlatform).join(",") || null;
}

/** Reads `linux/arm64`, or the JSON form that newer clients send. */
function readPlatform(text: string): string {
  if (!text.startsWith("{")) return text;
  try {
    const {
      os = "",
      architecture = "",
      variant = "",
    } = parseLimitedJson(text, "the platform") as Readonly<Record<string, string>>;
    return [os, architecture, variant].filter((part) => part !== "").join("/");
  } catch (error) {
    throw failure("invalid", `invalid platform ${text}: ${errorMessage(error)}`, error);
  }
}

function splitNameAndVerb(request: FastifyRequest): {
  readonly name: string;
  readonly verb: string;
} {
  const path = pathParameter(request, "*");
  const slashIndex = path.lastIndexOf("/");
  return { name: path.slice(0, Math.max(slashIndex, 0)), verb: path.slice(slashIndex + 1) };
}

function importOptions(query: Query) {
  const repository = query.get("repo");
  const tag = query.get("tag");
  const reference = repository === "" ? null : tag === "" ? repository : `${repository}:${tag}`;
  const platform = query.get("platform");
  return {
    reference,
    changes: query.all("changes"),
    message: query.get("message") || `Imported from ${maskCredentials(query.get("fromSrc"))}`,
    platform: platform === "" ? null : platform,
  };
}
