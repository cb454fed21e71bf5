/** The registry of this node: its listener, who may come in, and the cleaning behind it. */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createTcpServer, type Socket, type Server as TcpServer } from "node:net";
import { createSecureContext, type SecureContext, TLSSocket } from "node:tls";
import { ConnectionLimit, listenerCaps } from "../../io/connections/connection-limit.ts";
import { inFaultScope, reportFault } from "../../io/faults/fault-scope.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { failure, messageOf, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { RegistryError, toErrorResponse } from "./errors.ts";
import { cleanupIntervalMs } from "./limits.ts";
import type { Passwords } from "./passwords.ts";
import type { HostedRegistry } from "./registry.ts";
import type { RegistryRoutes } from "./routes.ts";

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
  /** Asked for each connection, so that a renewed one counts at once; null: there is none yet. Without the function connections are in the clear. */
  readonly certificate: (() => ServerCertificate | null) | null;
  /** Null: whoever reaches the port may push and pull. */
  readonly passwords: Passwords | null;
  readonly registry: HostedRegistry;
  readonly routes: RegistryRoutes;
  readonly clock: Clock;
  readonly log: Log;
}
export interface RegistryServer {
  close(): Promise<void>;
}

/** Opens the registry. Throws ShoalError("unavailable") when the address cannot be had. */
export async function openRegistryServer(options: RegistryServerOptions): Promise<RegistryServer> {
  const { host, port, registry, clock, log, certificate } = options;
  await options.passwords?.open();
  // Blobs take as long as they take.
  const server = createServer({ requestTimeout: 0 }, (request, response) => {
    inFaultScope("registry", log, () => answer(options, request, response)).catch(
      (error: unknown) => refuse(response, error, log),
    );
  });
  const outer = certificate === null ? server : withTls(server, certificate, log);
  const limit = new ConnectionLimit(listenerCaps.registry, log);
  limit.guard(outer, certificate === null);
  limit.countRequests(server);
  await listening(outer, host, port, log);
  let forget = () => {};
  const clean = () => {
    inFaultScope("registry", log, () => registry.clean()).catch((error: unknown) => {
      log.warn({ error: messageOf(error) }, "cleaning the registry failed");
    });
    forget = clock.wakeAt(after(clock.now(), cleanupIntervalMs), clean);
  };
  clean();
  return {
    async close() {
      forget();
      const closed = new Promise<void>((resolve) => outer.close(() => resolve()));
      server.closeAllConnections();
      await closed;
    },
  };
}

async function answer(
  { passwords, routes }: RegistryServerOptions,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  response.setHeader("docker-distribution-api-version", "registry/2.0");
  response.setHeader("x-content-type-options", "nosniff");
  if (passwords !== null && !(await passwords.allows(request.headers.authorization))) {
    throw new RegistryError("UNAUTHORIZED", "a name and password of this registry are needed", {
      "www-authenticate": 'Basic realm="Shoal registry"',
    });
  }
  await routes.answer(request, response);
}

function refuse(response: ServerResponse, error: unknown, log: Log): void {
  // A client that disconnects, most often in the middle of a blob, is not a fault.
  const code = (error as NodeJS.ErrnoException | null)?.code ?? "";
  const hasGone = response.destroyed && disconnectCodes.has(code);
  if (!(hasGone || error instanceof RegistryError || error instanceof ShoalError)) {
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

/** Gives the connections of a TCP server to `server`, each with the certificate of its moment. */
function withTls(server: Server, certificate: () => ServerCertificate | null, log: Log): TcpServer {
  let last: { readonly pem: string; readonly context: SecureContext } | null = null;
  const sockets = new Set<Socket>();
  const outer = createTcpServer((socket) => {
    const current = certificate();
    if (current === null) {
      log.warn({}, "the registry has no certificate: join a swarm, or set registry-tlscert");
      socket.destroy();
      return;
    }
    const { certificatePem: cert, keyPem: key } = current;
    if (last?.pem !== cert) {
      last = { pem: cert, context: createSecureContext({ cert, key, minVersion: "TLSv1.2" }) };
    }
    sockets.add(socket);
    socket.once("close", () => sockets.delete(socket));
    const secure = new TLSSocket(socket, { isServer: true, secureContext: last.context });
    secure.on("error", (error) => log.debug({ error: error.message }, "a registry connection"));
    server.emit("connection", secure);
  });
  const close = outer.close.bind(outer);
  outer.close = (done) => {
    for (const socket of sockets) socket.destroy();
    return close(done);
  };
  return outer;
}

function listening(
  server: TcpServer | Server,
  host: string,
  port: number,
  log: Log,
): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once("listening", resolve);
    server.on("error", (error) => {
      if (server.listening) log.error({ error: error.message }, "the registry's listener");
      const why = `cannot listen on ${host}:${port} for the registry: ${error.message}`;
      reject(failure("unavailable", why, error));
    });
    server.listen({ host, port });
  });
}
