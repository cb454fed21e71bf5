/** Opens the Engine API's listeners: Unix sockets, and TCP sockets with or without mutual TLS. */

import { chmod, lstat, unlink } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import { createServer as createTlsServer, type Server as TlsServer } from "node:https";
import { connect, type Socket } from "node:net";
import { listenDualStack } from "../lib/dual-stack.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import { joinAddress } from "../lib/host-port.ts";
import type { Log } from "../lib/log.ts";
import { ApiRequest } from "./api-request.ts";
import { acceptBareLineFeeds } from "./bare-line-feeds.ts";
import { headerBytesMax, headersTimeoutMs, idleConnectionMs, socketProbeMs } from "./limits.ts";

export interface UnixSocket {
  readonly path: string;
  /** The permission bits of the socket file, such as 0o660. */
  readonly mode: number;
}
export interface TcpSocket {
  readonly host: string;
  readonly port: number;
  /**
   * The PEM-encoded TLS material, or null for plain HTTP. Clients must present a certificate signed
   * by `ca`.
   */
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string } | null;
}

/** The address of the listener for users, and its server certificate and key in PEM format. */
export interface UserSocket {
  readonly host: string;
  readonly port: number;
  readonly cert: string;
  readonly key: string;
}

/**
 * A listening socket inherited from systemd. It stays open while the daemon restarts, so containers
 * that mount it keep working.
 */
export interface InheritedSocket {
  readonly fd: number;
}

/** The first byte of every TLS connection. */
const tlsHandshake = 0x16;
const plainHttpResponse =
  "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

const options = {
  IncomingMessage: ApiRequest,
  maxHeaderSize: headerBytesMax,
  headersTimeout: headersTimeoutMs,
  keepAliveTimeout: idleConnectionMs,
  // Disable the timeout, because archive uploads can take arbitrarily long.
  requestTimeout: 0,
};

const mutualTls = {
  requestCert: true,
  rejectUnauthorized: true,
  minVersion: "TLSv1.2",
  // Match node:http. `docker run` without -i half-closes the connection immediately and then
  // waits for output.
  allowHalfOpen: true,
} as const;

/**
 * Creates a server, lets `prepare` attach its handlers, and starts listening. Throws
 * ShoalError("unavailable") if the address cannot be bound. `parser` applies only to Unix sockets.
 */
export async function openListener(
  endpoint: UnixSocket | TcpSocket | InheritedSocket,
  prepare: (server: Server) => void,
  log: Log,
  parser: "strict" | "lenient" = "strict",
): Promise<Server> {
  const createLocalServer = () => {
    const server = createServer(options);
    if (parser === "lenient") acceptBareLineFeeds(server);
    return server;
  };
  if ("path" in endpoint) return openUnix(endpoint, createLocalServer(), prepare, log);
  if ("fd" in endpoint) {
    const server = createLocalServer();
    prepare(server);
    await startListening(server, `socket ${endpoint.fd}`, log, () =>
      server.listen({ fd: endpoint.fd }),
    );
    return server;
  }
  const server =
    endpoint.tls === null
      ? createServer(options)
      : withPlainHttpError(createTlsServer({ ...options, ...endpoint.tls, ...mutualTls }));
  prepare(server);
  const { host, port } = endpoint;
  // Without TLS, only a firewall protects the API, and its rules may cover IPv4 alone.
  if (endpoint.tls !== null) await listenOnTcp(server, host, port, log);
  else
    await startListening(server, joinAddress(host, port), log, () => server.listen({ host, port }));
  return server;
}

/** Opens the listener for users. The entry verifies their certificates, so that it can explain a refusal. */
export async function openUserListener(
  { host, port, cert, key }: UserSocket,
  prepare: (server: Server) => void,
  log: Log,
): Promise<TlsServer> {
  const tls = { ...mutualTls, rejectUnauthorized: false, cert, key };
  const server = withPlainHttpError(createTlsServer({ ...options, ...tls }));
  // A renegotiation could replace the certificate of a connection that is already identified.
  server.on("secureConnection", (socket) => socket.disableRenegotiation());
  prepare(server);
  await listenOnTcp(server, host, port, log);
  return server;
}

function listenOnTcp(server: Server, host: string, port: number, log: Log): Promise<void> {
  return listenDualStack(host, (chosen) =>
    startListening(server, joinAddress(host, port), log, () =>
      server.listen({ host: chosen, port }),
    ),
  );
}

/**
 * Makes a TLS server respond to plain HTTP clients with Go's error message instead of silently
 * closing the connection.
 */
function withPlainHttpError<T extends Server | TlsServer>(server: T): T {
  const startTls = server.listeners("connection");
  server.removeAllListeners("connection");
  server.on("connection", (socket: Socket) => {
    const drop = () => socket.destroy();
    socket.setTimeout(headersTimeoutMs, drop);
    socket.once("error", drop);
    socket.once("readable", () => {
      const firstBytes: Buffer | null = socket.read();
      if (firstBytes === null) {
        drop();
      } else if (firstBytes[0] === tlsHandshake) {
        socket.setTimeout(0, drop);
        socket.off("error", drop);
        socket.unshift(firstBytes);
        for (const start of startTls) start.call(server, socket);
      } else {
        socket.end(plainHttpResponse);
      }
    });
  });
  return server;
}

async function openUnix(
  endpoint: UnixSocket,
  server: Server,
  prepare: (server: Server) => void,
  log: Log,
): Promise<Server> {
  await removeStaleSocket(endpoint.path);
  prepare(server);
  await startListening(server, endpoint.path, log, () => {
    // Set the umask so that the file never exists with wider permissions. This is safe because
    // binding a path is synchronous.
    const previousUmask = process.umask(0o777 & ~endpoint.mode);
    try {
      server.listen({ path: endpoint.path });
    } finally {
      process.umask(previousUmask);
    }
  });
  await chmod(endpoint.path, endpoint.mode);
  return server;
}

function startListening(
  server: Server,
  address: string,
  log: Log,
  start: () => void,
): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once("listening", resolve);
    server.on("error", (error) => {
      // Errors after startup, such as running out of file descriptors, affect single connections.
      // The listener keeps running.
      if (server.listening)
        log.error({ error, address }, "the Engine API could not accept a connection");
      reject(
        failure(
          "unavailable",
          `cannot listen on ${address} for the Engine API: ${errorMessage(error)}`,
          error,
        ),
      );
    });
    start();
  });
}

/**
 * Removes a socket file left behind by a killed daemon. Throws if another process is listening on
 * it.
 */
async function removeStaleSocket(path: string): Promise<void> {
  const stats = await lstat(path).catch(() => null);
  if (stats !== null && !stats.isSocket() && !stats.isSymbolicLink()) {
    throw failure(
      "unavailable",
      `cannot listen on ${path} for the Engine API: the path exists and is not a socket; move it away or choose another -H`,
    );
  }
  if (await isSocketInUse(path)) {
    throw failure(
      "unavailable",
      `cannot listen on ${path} for the Engine API: another daemon is listening there; stop it or choose another -H`,
    );
  }
  await unlink(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "ENOENT") {
      throw failure("unavailable", `cannot remove the old socket ${path}: ${error.message}`, error);
    }
  });
}

function isSocketInUse(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = connect({ path });
    const done = (inUse: boolean) => {
      probe.destroy();
      resolve(inUse);
    };
    probe.setTimeout(socketProbeMs, () => done(true));
    probe.once("connect", () => done(true));
    probe.once("error", () => done(false));
  });
}
