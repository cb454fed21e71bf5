/** The server of this node's registry: listener, authentication and periodic cleanup. */

import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerResponse,
} from "node:http";
import { createServer as createTcpServer, type Socket, type Server as TcpServer } from "node:net";
import type { Duplex } from "node:stream";
import { createSecureContext, type SecureContext, TLSSocket } from "node:tls";
import { ConnectionLimit, listenerCaps } from "../../io/connections/connection-limit.ts";
import { inFaultScope, reportFault } from "../../io/faults/fault-scope.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { joinAddress } from "../../lib/host-port.ts";
import type { Log } from "../../lib/log.ts";
import { RegistryError, toErrorResponse } from "./errors.ts";
import { cleanupIntervalMs } from "./limits.ts";
import type { Passwords } from "./passwords.ts";
import type { HostedRegistry } from "./registry.ts";
import type { RegistryRoutes } from "./routes.ts";
import type { RegistryUser, RegistryUsers } from "./users.ts";

const disconnectCodes: ReadonlySet<string> = new Set([
  "ABORT_ERR",
  "ECONNRESET",
  "EPIPE",
  "ERR_STREAM_DESTROYED",
  "ERR_STREAM_PREMATURE_CLOSE",
  "ERR_STREAM_UNABLE_TO_PIPE",
]);

export interface ServerCertificate {
  readonly certificatePem: string;
  readonly keyPem: string;
}
export interface RegistryServerOptions {
  readonly host: string;
  readonly port: number;
  /**
   * Returns the current certificate, or null if there is none yet. It is called for each
   * connection, so a renewal takes effect immediately. If this field is null instead of a function,
   * the server uses plain HTTP.
   */
  readonly certificate: (() => ServerCertificate | null) | null;
  /** The password file. If null, any client that can reach the port may push and pull. */
  readonly passwords: Passwords | null;
  /** The swarm's users, who may log in beside those of the password file. */
  readonly users?: RegistryUsers;
  readonly registry: HostedRegistry;
  readonly routes: RegistryRoutes;
  readonly clock: Clock;
  readonly log: Log;
}
export interface RegistryServer {
  /** Serves a connection that an HTTP proxy relays. Null without passwords, because a route is public. */
  readonly serveConnection: ((connection: Duplex) => void) | null;
  close(): Promise<void>;
}

/**
 * Starts the registry server. Throws ShoalError("unavailable") if it cannot listen on the address.
 */
export async function openRegistryServer(options: RegistryServerOptions): Promise<RegistryServer> {
  const { host, port, registry, clock, log, certificate } = options;
  await options.passwords?.open();
  const onRequest: RequestListener = (request, response) => {
    inFaultScope("registry", log, () => handleRequest(options, request, response)).catch(
      (error: unknown) => sendError(response, error, log),
    );
  };
  // There is no request timeout, because large blobs can take arbitrarily long.
  const server = createServer({ requestTimeout: 0 }, onRequest);
  // The proxy closes idle connections. If the server did, a request could be under way.
  const routed = createServer({ requestTimeout: 0, keepAliveTimeout: 0 }, onRequest);
  const listener = certificate === null ? server : withTls(server, certificate, log);
  const limit = new ConnectionLimit(listenerCaps.registry, log);
  limit.trackConnections(listener, certificate === null);
  limit.countRequests(server);
  limit.guardHttp(routed);
  await listen(listener, host, port, log);
  let cancelCleanup = () => {};
  const runCleanup = () => {
    inFaultScope("registry", log, () => registry.removeExpired()).catch((error: unknown) => {
      log.warn({ error: errorMessage(error) }, "cleaning the registry failed");
    });
    cancelCleanup = clock.wakeAt(after(clock.now(), cleanupIntervalMs), runCleanup);
  };
  runCleanup();
  return {
    serveConnection:
      options.passwords && ((connection) => void routed.emit("connection", connection)),
    async close() {
      cancelCleanup();
      const closed = new Promise<void>((resolve) => listener.close(() => resolve()));
      server.closeAllConnections();
      await closed;
    },
  };
}

async function handleRequest(
  options: RegistryServerOptions,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  response.setHeader("docker-distribution-api-version", "registry/2.0");
  response.setHeader("x-content-type-options", "nosniff");
  await options.routes.handle(request, response, await authenticate(options, request, response));
}

/** Returns null for a client that may use every repository. */
async function authenticate(
  { passwords, users }: RegistryServerOptions,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<RegistryUser | null> {
  if (passwords === null) return null;
  const refuse = (message: string) =>
    new RegistryError("UNAUTHORIZED", message, {
      "www-authenticate": 'Basic realm="Shoal registry"',
    });
  const user = await users?.authenticate(request, response).catch((error: unknown) => {
    throw error instanceof ShoalError && error.code === "unauthorized"
      ? refuse(error.message)
      : error;
  });
  if (user) return user;
  if (await passwords.authenticate(request.headers.authorization)) return null;
  throw refuse("this registry requires a user name and password");
}

function sendError(response: ServerResponse, error: unknown, log: Log): void {
  // A client disconnect, usually during a blob transfer, is not a fault.
  const code = (error as NodeJS.ErrnoException | null)?.code ?? "";
  const isDisconnect = response.destroyed && disconnectCodes.has(code);
  if (!(isDisconnect || error instanceof RegistryError || error instanceof ShoalError)) {
    reportFault("registry", log, error);
  }
  if (response.destroyed || response.headersSent) return void response.destroy();
  const { status, headers, body } = toErrorResponse(error);
  const length = Buffer.byteLength(body);
  response.writeHead(status, {
    "content-type": "application/json",
    "content-length": length,
    ...headers,
  });
  response.end(response.req.method === "HEAD" ? undefined : body);
}

/**
 * Creates a TCP server that wraps each connection in TLS with the current certificate and passes it
 * to `server`.
 */
function withTls(server: Server, certificate: () => ServerCertificate | null, log: Log): TcpServer {
  let cached: { readonly pem: string; readonly context: SecureContext } | null = null;
  const sockets = new Set<Socket>();
  const listener = createTcpServer((socket) => {
    const current = certificate();
    if (current === null) {
      log.warn({}, "the registry has no certificate: join a swarm, or set registry-tlscert");
      socket.destroy();
      return;
    }
    const { certificatePem: cert, keyPem: key } = current;
    if (cached?.pem !== cert) {
      cached = { pem: cert, context: createSecureContext({ cert, key, minVersion: "TLSv1.2" }) };
    }
    sockets.add(socket);
    socket.once("close", () => sockets.delete(socket));
    const tlsSocket = new TLSSocket(socket, { isServer: true, secureContext: cached.context });
    tlsSocket.on("error", (error) =>
      log.debug({ error: error.message }, "a registry connection failed"),
    );
    server.emit("connection", tlsSocket);
  });
  const close = listener.close.bind(listener);
  listener.close = (done) => {
    for (const socket of sockets) socket.destroy();
    return close(done);
  };
  return listener;
}

function listen(server: TcpServer | Server, host: string, port: number, log: Log): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once("listening", resolve);
    server.on("error", (error) => {
      if (server.listening) log.error({ error: error.message }, "the registry's listener failed");
      const message = `cannot listen on ${joinAddress(host, port)} for the registry: ${error.message}`;
      reject(failure("unavailable", message, error));
    });
    server.listen({ host, port });
  });
}
