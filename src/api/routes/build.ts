/** Routes for `docker build` and the build cache. */

import type { Backend } from "../../backend/backend.ts";
import type { BuildLine, CachedStep } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { clientMessage } from "../../lib/go-errors.ts";
import { getRecordType, prunableSteps } from "../build-cache-filters.ts";
import { type BuildkitConnections, openBuildkit } from "../buildkit/connections.ts";
import type { ApiContext } from "../context.ts";
import { readBuildQuery, readCacheSources } from "../convert/build-request.ts";
import { writeProgress } from "../convert/progress.ts";
import { parseTimestamp } from "../convert/time.ts";
import { type Filters, parseFilters, pruneUntil } from "../filters.ts";
import { clientSignal, type OpenStream, openStream, sendJson } from "../reply.ts";
import { bodyStream, getQuery, type Query } from "../request.ts";
import { getBackend, getScope, type RequestScope } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { http2Route } from "../stream-routes.ts";

/** The maximum number of output characters that are buffered during a quiet build. */
const quietOutputLengthMax = 256 * 1024;

const cacheFields = ["description", "id", "inuse", "parent", "private", "shared", "type"];

export function buildRoutes(routes: RouteTable, context: ApiContext): void {
  const { closing, clock } = context;

  routes.post(
    "/build",
    { action: "create", resource: "build", role: "deployer", grant: "build" },
    async (request, reply) => {
      const backend = getBackend(request);
      const signal = clientSignal(request, reply, closing);
      const query = getQuery(request);
      const usesBuildkit = query.get("version") === "2";
      if (
        usesBuildkit &&
        (await getBuildkit(getScope(request)).builds.upload(query, bodyStream(request)))
      )
        return reply.send();
      const isQuiet = query.flag("q");
      const { cpus, cgroupVersion } = await backend.system.info();
      const registryConfig = String(request.headers["x-registry-config"] ?? "");
      const parsed = readBuildQuery(query, registryConfig, { cpus, cgroupVersion });
      const buildOptions = {
        ...parsed,
        usesCache: parsed.usesCache && (usesBuildkit || (await hasCacheSource(backend, query))),
      };
      let stream: OpenStream | null = null;
      // Open the stream lazily, so that an error before the first line can still set the HTTP status.
      const write = async (text: string) => {
        stream ??= openStream(reply, "application/json", signal);
        await stream.write(text);
      };
      // A quiet build buffers its output and sends it only if the build fails.
      let quietOutput = "";
      const report = async (line: BuildLine) => {
        const serialized = writeLine(line);
        if (serialized === null) return;
        if (!isQuiet) await write(serialized);
        else if ("text" in line)
          quietOutput = `${quietOutput}${line.text}`.slice(-quietOutputLengthMax);
      };
      const writeError = async (message: string, code?: number) => {
        if (quietOutput !== "") await write(streamLine(quietOutput));
        await write(`${JSON.stringify({ errorDetail: { code, message }, error: message })}\n`);
      };
      try {
        if (usesBuildkit) {
          await getBuildkit(getScope(request)).builds.build(
            withAuditedBuilds(getScope(request)),
            query,
            { ...buildOptions, context: bodyStream(request) },
            signal,
            (line) => write(`${JSON.stringify(line)}\n`),
          );
          (stream as OpenStream | null)?.end();
          return reply;
        }
        const build = { ...buildOptions, context: bodyStream(request), signal };
        const outcome = await backend.builds.build(build, report);
        if ("message" in outcome) await writeError(outcome.message, outcome.exitCode);
        else if (isQuiet) await write(streamLine(`${outcome.imageId}\n`));
      } catch (error) {
        if (stream === null && quietOutput === "") throw error;
        if (!signal.aborted) await writeError(clientMessage(error));
      }
      (stream as OpenStream | null)?.end();
      return reply;
    },
  );

  /**
   * Returns false if none of the `--cache-from` images exists. When such images are specified, they
   * are the only cache source.
   */
  async function hasCacheSource(backend: Backend, query: Query): Promise<boolean> {
    const names = readCacheSources(query);
    const localImages = new Set(
      (await backend.images.list()).flatMap(({ id, tags }) => [id, ...tags]),
    );
    return (
      names.length === 0 ||
      names.some((name) => localImages.has(name) || localImages.has(`${name}:latest`))
    );
  }

  /** Clients choose the IDs of their sessions and builds, so each user has its own, and admins share theirs. */
  const buildkits = new Map<string, BuildkitConnections>();
  const getBuildkit = ({ principal }: RequestScope) => {
    const key = principal === null || principal.user.spec.role === "admin" ? "" : principal.user.id;
    const buildkit = buildkits.get(key) ?? openBuildkit(context);
    buildkits.set(key, buildkit);
    return buildkit;
  };
  // Clients do not print why a connection was refused, so the build itself checks the grant.
  const operation = { action: "create", resource: "build", role: "deployer" } as const;
  http2Route(routes, "/grpc", operation, (connection, _headers, scope) =>
    getBuildkit(scope).serve(connection, withAuditedBuilds(scope)),
  );
  http2Route(routes, "/session", operation, (connection, headers, scope) =>
    getBuildkit(scope).addSession(connection, headers),
  );

  routes.post(
    "/build/cancel",
    { action: "control", resource: "build", role: "deployer", grant: "build" },
    async (request, reply) => {
      getBuildkit(getScope(request)).builds.cancel(getQuery(request).get("id"));
      return reply.send();
    },
  );

  routes.post(
    "/build/prune",
    { action: "prune", resource: "build", role: "admin" },
    async (request, reply) => {
      const backend = getBackend(request);
      const query = getQuery(request);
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
        reservedBytes:
          readByteCount(query, "reserved-space") || readByteCount(query, "keep-storage"),
        maxUsedBytes: readByteCount(query, "max-used-space"),
        minFreeBytes: readByteCount(query, "min-free-space"),
      });
      // `docker system prune` forwards its label filters. Cache records have no labels, so `label`
      // matches nothing.
      const fits = (step: CachedStep) => !filters.has("label") && isPrunable(step);
      const { removed, reclaimedBytes } = await backend.builds.prune({
        all: query.flag("all"),
        fits,
      });
      return sendJson(reply, { CachesDeleted: removed, SpaceReclaimed: reclaimedBytes });
    },
  );
}

/** A BuildKit connection carries any number of builds, so each build of a user gets its own audit entry. */
function withAuditedBuilds({ backend, principal, audit }: RequestScope): Backend {
  if (principal === null) return backend;
  const { builds } = backend;
  const build: Backend["builds"]["build"] = async (request, report) => {
    const record = audit.forOperation();
    record.noteImages(request.tags);
    try {
      const outcome = await builds.build(request, report);
      if ("message" in outcome) record.noteFailure();
      return outcome;
    } catch (error) {
      record.noteError(error);
      record.noteFailure();
      throw error;
    } finally {
      record.finish("stream");
    }
  };
  return { ...backend, builds: { ...builds, build } };
}

/** Converts the filters on cache record fields to BuildKit's filter syntax. */
function fieldConditions(filters: Filters): string {
  const conditions = cacheFields.flatMap((field) => {
    const [value, other] = filters.get(field) ?? [];
    if (other !== undefined) throw failure("invalid", "filters expect only one value");
    if (value === undefined) return [];
    return value === "" ? field : `${field}${field === "id" ? "~=" : "=="}${value}`;
  });
  return conditions.join(",");
}

function readByteCount(query: Query, name: string): number {
  const text = query.get(name) || "0";
  if (/^\d+$/.test(text)) return Number(text);
  throw failure("invalid", `${name} is in bytes and expects an integer, got ${text}`);
}

/** Serializes a progress line. Returns null for lines that the classic builder does not report. */
function writeLine(line: BuildLine): string | null {
  if ("status" in line) return writeProgress(line);
  // The classic builder always colors stderr red, even if the client has no terminal.
  if ("stream" in line && line.stream === "stderr")
    return streamLine(`\x1b[91m${line.text}\x1b[0m`);
  if ("text" in line) return streamLine(line.text);
  return "imageId" in line ? `${JSON.stringify({ aux: { ID: line.imageId } })}\n` : null;
}

function streamLine(text: string): string {
  return `${JSON.stringify({ stream: text })}\n`;
}

/**
 * Converts a cached step for `docker system df -v`. A step is reported as shared because its
 * layers belong to images.
 */
export function writeCachedStep(step: CachedStep): object {
  return {
    ID: step.id,
    Type: getRecordType(step),
    Description: step.description,
    InUse: step.inUse,
    Shared: !step.isMount,
    Size: step.sizeBytes,
    CreatedAt: new Date(step.createdAtMs).toISOString(),
    LastUsedAt: new Date(step.lastUsedAtMs).toISOString(),
    UsageCount: step.uses,
  };
}
