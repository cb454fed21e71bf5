/**
 * Registers streaming routes, which work with both upgraded connections and plain HTTP requests.
 */
import type { IncomingHttpHeaders } from "node:http";
import type { Duplex } from "node:stream";
import type { FastifyRequest } from "fastify";
import { failure } from "../lib/errors.ts";
import { describeBody } from "./api-request.ts";
import type { ApiContext } from "./context.ts";
import { headersTimeoutMs } from "./limits.ts";
import { openStream } from "./reply.ts";
import { parseQuery, readJson } from "./request.ts";
import { getBackend, getScope, type RequestScope } from "./request-scope.ts";
import type { RouteDeclaration, RouteTable } from "./route-table.ts";
import { readBody, skipEmptyBody } from "./upgrade-body.ts";
import { type StreamHandler, serveUpgrade, type UpgradeHandler } from "./upgrades.ts";
import { parseApiVersion } from "./version.ts";

/**
 * Adds a route that takes over the connection. A client that sends its input as the request body
 * instead receives the output as the response body.
 */
export function streamRoute(
  routes: RouteTable,
  context: ApiContext,
  path: string,
  declaration: RouteDeclaration,
  handler: StreamHandler,
): void {
  const { closing } = context;
  const upgrade = toUpgradeHandler(context, handler);
  const route = { method: "POST", path, upgrade, isStream: true, ...declaration } as const;
  routes.add(route, async (request, reply) => {
    await handler({
      backend: getBackend(request),
      pathParameter: (name) => (request.params as Readonly<Record<string, string>>)[name] ?? "",
      query: parseQuery(request.url),
      version: parseApiVersion(request.originalUrl),
      json: () => readJson(request),
      open(contentType) {
        openStream(reply, contentType, closing);
        // A JSON body holds a client library's options, which Docker ignores. Any other body is
        // stdin.
        const hasInput = describeBody(request.raw) === "other";
        return {
          input: hasInput && !request.raw.readableEnded ? request.raw : null,
          output: reply.raw,
        };
      },
      sendEmpty: (status) => void reply.code(status).send(),
    });
    return reply;
  });
}

/**
 * Adds a route that only accepts WebSocket connections. For any other request, `requireTarget`
 * throws first if the object does not exist.
 */
export function webSocketRoute(
  routes: RouteTable,
  context: ApiContext,
  path: string,
  declaration: RouteDeclaration,
  handler: StreamHandler,
  requireTarget: (request: FastifyRequest) => Promise<unknown>,
): void {
  const upgrade = toUpgradeHandler(context, handler);
  routes.add({ method: "GET", path, upgrade, ...declaration }, async (request) => {
    await requireTarget(request);
    throw failure("invalid", "this endpoint requires a WebSocket upgrade request");
  });
}

const switchingResponse =
  "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n";

/** Adds a route whose connection switches to cleartext HTTP/2, as BuildKit clients request. */
export function http2Route(
  routes: RouteTable,
  path: string,
  declaration: RouteDeclaration,
  serve: (connection: Duplex, headers: IncomingHttpHeaders, scope: RequestScope) => void,
): void {
  const upgrade: UpgradeHandler = (request, socket) => {
    const { headers } = request;
    if (headers.upgrade?.toLowerCase() !== "h2c") return false;
    const scope = getScope({ raw: request });
    const deadline = setTimeout(() => socket.destroy(), headersTimeoutMs);
    // Node aborts the process if HTTP/2 takes over a TLS socket that is still writing.
    const responded = new Promise((resolve) => socket.write(switchingResponse, resolve));
    const received =
      describeBody(request) === "none"
        ? null
        : readBody(request, socket).then(() => skipEmptyBody(request, socket));
    void Promise.all([responded, received]).then(() => {
      clearTimeout(deadline);
      if (!socket.destroyed) serve(socket, headers, scope);
    });
    return true;
  };
  routes.add({ method: "POST", path, upgrade, ...declaration }, async ({ headers }) => {
    const reason = headers.upgrade
      ? `protocol ${headers.upgrade} not supported`
      : "no upgrade proto in request";
    throw failure("invalid", `${path.slice(1)}: ${reason}; it must be h2c`);
  });
}

function toUpgradeHandler(context: ApiContext, handler: StreamHandler): UpgradeHandler {
  return (request, socket, params) => {
    const backend = getBackend({ raw: request });
    void serveUpgrade({ ...context, backend }, handler, request, socket, params);
    return true;
  };
}
