/** The Engine API: one fastify application, answered on any number of sockets. */

import { setMaxListeners } from "node:events";
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import { type FastifyInstance, fastify } from "fastify";
import type { Backend } from "../backend/backend.ts";
import type { Clock, InstantMs } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { ApiContext } from "./context.ts";
import { Elsewhere } from "./elsewhere.ts";
import { serverForManagers } from "./for-managers.ts";
import { closeGraceMs, pathParameterLengthMax } from "./limits.ts";
import { type OpenSocket, openListener, type TcpSocket, type UnixSocket } from "./listen.ts";
import { sendFailure } from "./reply.ts";
import { buildRoutes } from "./routes/build.ts";
import { commitRoutes } from "./routes/commit.ts";
import { containerControlRoutes } from "./routes/container-control.ts";
import { containerFileRoutes } from "./routes/container-files.ts";
import { containerWatchRoutes } from "./routes/container-watch.ts";
import { containerRoutes } from "./routes/containers.ts";
import { diskUsageRoutes } from "./routes/disk-usage.ts";
import { emptyListRoutes } from "./routes/empty-lists.ts";
import { execRoutes } from "./routes/execs.ts";
import { imageRoutes } from "./routes/images.ts";
import { joinTokenRoutes } from "./routes/join-tokens.ts";
import { networkRoutes } from "./routes/networks.ts";
import { nodeRoutes } from "./routes/nodes.ts";
import { placementRoutes } from "./routes/placement.ts";
import { registryRoutes } from "./routes/registry.ts";
import { secretRoutes } from "./routes/secrets.ts";
import { serviceRoutes } from "./routes/services.ts";
import { swarmRoutes } from "./routes/swarm.ts";
import { swarmRecoveryRoutes } from "./routes/swarm-recovery.ts";
import { systemRoutes } from "./routes/system.ts";
import { taskRoutes } from "./routes/tasks.ts";
import { unsupportedRoutes } from "./routes/unsupported.ts";
import { volumeRoutes } from "./routes/volumes.ts";
import { type AcceptWebSocket, Upgrades } from "./streams.ts";
import { apiVersion, productVersion, versionOf, withoutVersion } from "./version.ts";

export interface ApiServer {
  /** Opens one more socket. Throws ShoalError("unavailable") when the address cannot be had. `limitConnections` gets its server before the first connection. */
  listen(
    where: UnixSocket | TcpSocket | OpenSocket,
    limitConnections?: (server: Server) => void,
  ): Promise<void>;
  /** Answers another manager's requests for containers of tasks, on a connection that it has opened. */
  takeManager(connection: Duplex): void;
  /** Answers one request, for a server that has looked at it first. */
  answer(request: IncomingMessage, response: ServerResponse): void;
  /** Ends streams, lets running requests finish for a moment, closes every socket. */
  close(): Promise<void>;
}

/** `route` is the pattern of the path; empty where there is none. */
export type OnAnswered = (request: {
  readonly method: string;
  readonly route: string;
  readonly status: number;
  readonly seconds: number;
}) => void;

/** The server of the API over `backend`; it listens nowhere yet. */
export function createApiServer(options: {
  readonly backend: Backend;
  readonly log: Log;
  readonly acceptWebSocket: AcceptWebSocket;
  readonly clock?: Pick<Clock, "now">;
  /** Told of each request once its answer has left. */
  readonly onAnswered?: OnAnswered | null;
}): ApiServer {
  const closing = new AbortController();
  // Every client that waits for something listens.
  setMaxListeners(0, closing.signal);
  const upgrades = new Upgrades(options.log, options.acceptWebSocket);
  const app = createApplication({
    backend: options.backend,
    log: options.log,
    clock: options.clock ?? { now: () => Date.now() as InstantMs },
    closing: closing.signal,
    upgrades,
  });
  const { onAnswered = null } = options;
  if (onAnswered !== null) {
    app.addHook("onResponse", async ({ method, routeOptions }, reply) => {
      const { statusCode: status } = reply.raw;
      onAnswered({
        method,
        status,
        route: routeOptions.url ?? "",
        seconds: reply.elapsedTime / 1000,
      });
    });
  }
  const servers: Server[] = [];
  const answer = (request: IncomingMessage, response: ServerResponse) =>
    app.routing(request, response);
  const elsewhere = new Elsewhere(options.backend.elsewhere);
  const forManagers = serverForManagers(options.backend, answer, upgrades);
  return {
    answer: (request, response) => void app.ready().then(() => answer(request, response)),
    async listen(where, limitConnections = () => {}) {
      await app.ready();
      const prepare = (server: Server): void => {
        server.on("request", (request, response) =>
          elsewhere.answer(request, response, () => answer(request, response)),
        );
        upgrades.serve(server, answer, (request, socket, goOn) =>
          elsewhere.upgrade(request, socket, goOn),
        );
        limitConnections(server);
      };
      const server = await openListener(where, prepare, options.log);
      servers.push(server);
    },
    takeManager(connection) {
      // Another manager may be here before the first socket is open.
      app.ready().then(
        () => forManagers.emit("connection", connection),
        () => connection.destroy(),
      );
    },
    async close() {
      closing.abort();
      upgrades.close();
      await Promise.all(servers.splice(0).map(closeServer));
      await app.close();
    },
  };
}

function closeServer(server: Server): Promise<void> {
  return new Promise((resolve) => {
    const cut = setTimeout(() => server.closeAllConnections(), closeGraceMs);
    server.close(() => {
      clearTimeout(cut);
      resolve();
    });
    server.closeIdleConnections();
  });
}

function refuseSchema(): never {
  throw failure("internal", "starting the API: a route has a schema, and no compiler is loaded");
}

function createApplication(context: ApiContext): FastifyInstance {
  const app = fastify({
    exposeHeadRoutes: false,
    // Bodies are read by the handlers, with their own limits: archives have none.
    bodyLimit: Number.MAX_SAFE_INTEGER,
    routerOptions: { maxParamLength: pathParameterLengthMax, ignoreTrailingSlash: true },
    rewriteUrl: (request) => withoutVersion(request.url ?? "/"),
    frameworkErrors: (error, _request, reply) => sendFailure(reply, error, context.log),
    // Compilers of schemas take a tenth of the daemon's start to load, and no route has a schema.
    schemaController: {
      compilersFactory: { buildValidator: refuseSchema, buildSerializer: refuseSchema },
    },
  });
  app.removeAllContentTypeParsers();
  app.addContentTypeParser("*", (_request, _payload, done) => done(null));

  app.addHook("onRequest", async (request, reply) => {
    reply
      .header("api-version", apiVersion)
      .header("docker-experimental", "false")
      .header("ostype", "linux")
      .header("server", `Shoal/${productVersion} (linux)`);
    // A body that nobody read to its end would block the next request of this connection.
    reply.raw.once("finish", () => {
      if (!request.raw.readableEnded) request.raw.resume();
    });
    if (!request.is404) versionOf(request.originalUrl);
  });
  app.setErrorHandler((error, _request, reply) => sendFailure(reply, error, context.log));
  app.setNotFoundHandler((_request, reply) =>
    sendFailure(reply, failure("not-found", "page not found"), context.log),
  );

  for (const routes of [
    systemRoutes,
    diskUsageRoutes,
    swarmRoutes,
    swarmRecoveryRoutes,
    joinTokenRoutes,
    nodeRoutes,
    serviceRoutes,
    placementRoutes,
    taskRoutes,
    networkRoutes,
    imageRoutes,
    registryRoutes,
    buildRoutes,
    containerRoutes,
    containerControlRoutes,
    containerWatchRoutes,
    containerFileRoutes,
    commitRoutes,
    execRoutes,
    secretRoutes,
    volumeRoutes,
    emptyListRoutes,
    unsupportedRoutes,
  ]) {
    routes(app, context);
  }
  return app;
}
