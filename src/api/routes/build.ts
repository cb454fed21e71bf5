/** `docker build` with the classic builder, and the cache that builds leave. */

import type { BuildLine, CachedStep } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { clientMessage } from "../../lib/go-errors.ts";
import { prunableSteps } from "../build-cache-filters.ts";
import { type BuildkitConnections, openBuildkit } from "../buildkit/connections.ts";
import type { ApiContext } from "../context.ts";
import { readBuildQuery, readCacheSources } from "../convert/build-request.ts";
import { writeProgress } from "../convert/progress.ts";
import { parseTimestamp } from "../convert/time.ts";
import { type Filters, parseFilters, pruneUntil } from "../filters.ts";
import { clientSignal, type OpenStream, openStream, sendJson } from "../reply.ts";
import { bodyStream, type Query, queryOf } from "../request.ts";
import type { RouteTable } from "../route-table.ts";
import { http2Route } from "../stream-routes.ts";

/** Output of a quiet build that is kept, in characters. */
const heldCharactersMax = 256 * 1024;

const cacheFields = ["description", "id", "inuse", "parent", "private", "shared", "type"];

export function buildRoutes(routes: RouteTable, context: ApiContext): void {
  const { backend, closing, clock } = context;

  routes.post("/build", { action: "create", resource: "build" }, async (request, reply) => {
    const signal = clientSignal(request, reply, closing);
    const query = queryOf(request);
    const isLent = query.get("version") === "2";
    if (isLent && (await opened().builds.upload(query, bodyStream(request)))) return reply.send();
    const isQuiet = query.flag("q");
    const { cpus, cgroupVersion } = await backend.system.info();
    const registryConfig = String(request.headers["x-registry-config"] ?? "");
    const read = readBuildQuery(query, registryConfig, { cpus, cgroupVersion });
    const asked = { ...read, usesCache: read.usesCache && (isLent || (await hasSource(query))) };
    let stream: OpenStream | null = null;
    // Until the first line is there, a failure still has its own status.
    const write = async (text: string) => {
      stream ??= openStream(reply, "application/json", signal);
      await stream.write(text);
    };
    // The output of a quiet build is for those who want to know why it failed.
    let held = "";
    const tell = async (line: BuildLine) => {
      const written = writeLine(line);
      if (written === null) return;
      if (!isQuiet) await write(written);
      else if ("text" in line) held = `${held}${line.text}`.slice(-heldCharactersMax);
    };
    const fail = async (message: string, code?: number) => {
      if (held !== "") await write(streamLine(held));
      await write(`${JSON.stringify({ errorDetail: { code, message }, error: message })}\n`);
    };
    try {
      if (isLent) {
        await opened().builds.build(
          query,
          { ...asked, context: bodyStream(request) },
          signal,
          (line) => write(`${JSON.stringify(line)}\n`),
        );
        (stream as OpenStream | null)?.end();
        return reply;
      }
      const build = { ...asked, context: bodyStream(request), signal };
      const outcome = await backend.builds.build(build, tell);
      if ("message" in outcome) await fail(outcome.message, outcome.exitCode);
      else if (isQuiet) await write(streamLine(`${outcome.imageId}\n`));
    } catch (error) {
      if (stream === null && held === "") throw error;
      if (!signal.aborted) await fail(clientMessage(error));
    }
    (stream as OpenStream | null)?.end();
    return reply;
  });

  /** Images that are named as the cache (`--cache-from`) are the only cache. */
  async function hasSource(query: Query): Promise<boolean> {
    const names = readCacheSources(query);
    const there = new Set((await backend.images.list()).flatMap(({ id, tags }) => [id, ...tags]));
    return (
      names.length === 0 || names.some((name) => there.has(name) || there.has(`${name}:latest`))
    );
  }

  let buildkit: BuildkitConnections | null = null;
  const opened = () => {
    buildkit ??= openBuildkit(context);
    return buildkit;
  };
  const operation = { action: "create", resource: "build" } as const;
  http2Route(routes, "/grpc", operation, (connection) => opened().serve(connection));
  http2Route(routes, "/session", operation, (connection, headers) =>
    opened().addSession(connection, headers),
  );

  routes.post("/build/cancel", { action: "control", resource: "build" }, async (request, reply) => {
    opened().builds.cancel(queryOf(request).get("id"));
    return reply.send();
  });

  routes.post("/build/prune", { action: "prune", resource: "build" }, async (request, reply) => {
    const query = queryOf(request);
    const filters = parseFilters(query.get("filters"), [
      ...cacheFields,
      "label",
      "label!",
      "until",
      "unused-for",
    ]);
    const until = pruneUntil(filters) || pruneUntil(filters, "unused-for");
    const untilNs = parseTimestamp("until", until, clock.now());
    const isPrunable = prunableSteps(await backend.builds.cache(), {
      filters: [fieldConditions(filters)],
      unusedSinceMs: untilNs === null ? null : Number(untilNs / 1_000_000n),
      reservedBytes: bytesOf(query, "reserved-space") || bytesOf(query, "keep-storage"),
      maxUsedBytes: bytesOf(query, "max-used-space"),
      minFreeBytes: bytesOf(query, "min-free-space"),
    });
    // `docker system prune` passes its label filters on. No record has labels, so `label` matches none.
    const fits = (step: CachedStep) => !filters.has("label") && isPrunable(step);
    const { removed, reclaimedBytes } = await backend.builds.prune({
      all: query.flag("all"),
      fits,
    });
    return sendJson(reply, { CachesDeleted: removed, SpaceReclaimed: reclaimedBytes });
  });
}

/** Writes the filters on fields of a record in BuildKit's syntax. */
function fieldConditions(filters: Filters): string {
  const conditions = cacheFields.flatMap((field) => {
    const [value, other] = filters.get(field) ?? [];
    if (other !== undefined) throw failure("invalid", "filters expect only one value");
    if (value === undefined) return [];
    return value === "" ? field : `${field}${field === "id" ? "~=" : "=="}${value}`;
  });
  return conditions.join(",");
}

function bytesOf(query: Query, name: string): number {
  const text = query.get(name) || "0";
  if (/^\d+$/.test(text)) return Number(text);
  throw failure("invalid", `${name} is in bytes and expects an integer, got ${text}`);
}

/** Null for what the classic builder does not tell. */
function writeLine(line: BuildLine): string | null {
  if ("status" in line) return writeProgress(line);
  // The classic builder writes errors in red, wherever they are shown.
  if ("stream" in line && line.stream === "stderr")
    return streamLine(`\x1b[91m${line.text}\x1b[0m`);
  if ("text" in line) return streamLine(line.text);
  return "imageId" in line ? `${JSON.stringify({ aux: { ID: line.imageId } })}\n` : null;
}

function streamLine(text: string): string {
  return `${JSON.stringify({ stream: text })}\n`;
}

/** A step as `docker system df -v` shows it. Its bytes are those of images: it counts as shared. */
export function writeCachedStep(step: CachedStep): object {
  return {
    ID: step.id,
    Type: "regular",
    Description: step.description,
    InUse: step.inUse,
    Shared: true,
    Size: step.sizeBytes,
    CreatedAt: new Date(step.createdAtMs).toISOString(),
    LastUsedAt: new Date(step.lastUsedAtMs).toISOString(),
    UsageCount: step.uses,
  };
}
