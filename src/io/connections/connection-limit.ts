/**
 * Caps the connections of a listener at a share of the process's open-file limit, so that one listener cannot exhaust
 * the file descriptors of the others. At the cap an idle connection is closed to make room for a new one.
 */

import { readFileSync } from "node:fs";
import type { Server as HttpServer, IncomingMessage, ServerResponse } from "node:http";
import type { Server, Socket } from "node:net";
import type { Duplex } from "node:stream";
import { Server as TlsServer } from "node:tls";
import { unmapIpv4Address } from "../../lib/host-port.ts";
import type { Log } from "../../lib/log.ts";

export type ListenerKind = "cluster" | "unixApi" | "tcpApi" | "registry" | "dashboard" | "metrics";

export interface ListenerCap {
  readonly name: string;
  /** The listener's fraction of the open-file limit. */
  readonly share: number;
  /** An upper bound that applies regardless of the open-file limit. */
  readonly max: number;
}

/** @limit Connections: Connections to the cluster port. At most 40% of the open files. */
const clusterConnectionsMax = 20_000;
/**
 * @limit Connections: Connections to API sockets. At most 15%. Includes sockets that systemd
 * passes.
 */
const unixApiConnectionsMax = 8_192;
/**
 * @limit Connections: Connections to the TCP API. At most 8%. Includes the connections of users.
 */
const tcpApiConnectionsMax = 4_096;
/** @limit Connections: Connections to the registry. At most 6%. */
const registryConnectionsMax = 4_096;
/** @limit Connections: Connections to the dashboard. At most 4%. */
const dashboardConnectionsMax = 1_024;
/** @limit Connections: Connections to the metrics endpoint. At most 2%. */
const metricsConnectionsMax = 256;

/**
 * The shares add up to three quarters of the open-file limit. The rest is for files and outgoing
 * connections.
 */
export const listenerCaps: Readonly<Record<ListenerKind, ListenerCap>> = {
  cluster: { name: "the cluster port", share: 0.4, max: clusterConnectionsMax },
  unixApi: { name: "the API socket", share: 0.15, max: unixApiConnectionsMax },
  tcpApi: { name: "the TCP API", share: 0.08, max: tcpApiConnectionsMax },
  registry: { name: "the registry", share: 0.06, max: registryConnectionsMax },
  dashboard: { name: "the dashboard", share: 0.04, max: dashboardConnectionsMax },
  metrics: { name: "the metrics endpoint", share: 0.02, max: metricsConnectionsMax },
};

/** @limit Connections: Time without a request, in milliseconds. The connection is closed. */
const idleMsDefault = 120_000;
/** If an address has more idle connections than this, its connections are evicted first. */
const idlePerAddressThreshold = 8;
/**
 * How many refused connections stay open so that their clients can read the error response, and for
 * how long.
 */
const lingeringMax = 8;
const lingerMs = 1_000;
const logEveryMs = 60_000;
/** `prlimit` can change the open-file limit of a running process, so it is read again after this time or this many uses. */
const fileLimitValidMs = 1_000;
const fileLimitUsesMax = 32;

interface Connection {
  readonly key: string | Duplex;
  readonly socket: Socket;
  readonly address: string;
  readonly isPlainHttp: boolean;
  /** The number of requests and streams in progress. */
  activeUses: number;
  idleMs?: number;
  idleTimer?: NodeJS.Timeout;
}

export interface ConnectionLimitOptions {
  readonly idleMs?: number;
  readonly openFilesMax?: () => number;
}

export class ConnectionLimit {
  readonly #cap: ListenerCap;
  readonly #log: Log;
  readonly #idleMs: number;
  readonly #openFilesMax: () => number;
  readonly #connections = new Map<string | Duplex, Connection>();
  /** The idle connections, oldest first, both in total and by address. */
  readonly #idle = new Set<Connection>();
  readonly #idleByAddress = new Map<string, Set<Connection>>();
  readonly #floodingAddresses = new Set<string>();
  #lingeringCount = 0;
  #loggedAt = Number.NEGATIVE_INFINITY;
  #closedSinceLog = 0;

  constructor(cap: ListenerCap, log: Log, options: ConnectionLimitOptions = {}) {
    this.#cap = cap;
    this.#log = log;
    this.#idleMs = options.idleMs ?? idleMsDefault;
    this.#openFilesMax = options.openFilesMax ?? openFilesMax;
  }

  /** Limits an HTTP or HTTPS server. Call it after the server's `upgrade` handler, if any, is installed. */
  guardHttp(server: HttpServer): void {
    this.trackConnections(server, !(server instanceof TlsServer));
    this.countRequests(server);
  }

  /**
   * Tracks the server's connections. A connection counts as idle, and can be evicted, unless it is
   * marked with `markInUse`.
   */
  trackConnections(server: Server, isPlainHttp: boolean): void {
    const handlers = server.listeners("connection");
    server.removeAllListeners("connection");
    server.on("connection", (socket: Socket) => {
      if (!this.#admit(socket, isPlainHttp)) return;
      for (const handler of handlers) handler.call(server, socket);
    });
  }

  /** Marks connections as in use during each request and after an upgrade. */
  countRequests(server: HttpServer): void {
    server.prependListener("request", (request: IncomingMessage, response: ServerResponse) => {
      response.once("close", this.markInUse(request.socket));
    });
    if (server.listenerCount("upgrade") === 0) return;
    server.prependListener("upgrade", (request: IncomingMessage) => this.markInUse(request.socket));
  }

  /**
   * Marks the connection as in use until the returned function is called. `socket` may be the TLS
   * socket that wraps it.
   */
  markInUse(socket: Socket): () => void {
    const key = connectionKey(socket);
    const connection = this.#connections.get(key);
    if (connection === undefined) return () => {};
    connection.activeUses += 1;
    this.#clearIdle(connection);
    return () => {
      connection.activeUses -= 1;
      if (connection.activeUses === 0 && this.#connections.get(key) === connection) {
        this.#setIdle(connection);
      }
    };
  }

  /** Sets how long a connection that is in use may be idle afterward. It can still be evicted. */
  allowIdle(socket: Socket, idleMs: number): void {
    const connection = this.#connections.get(connectionKey(socket));
    if (connection !== undefined) connection.idleMs = idleMs;
  }

  /** Closes the idle connections, including those that have not finished a TLS handshake. */
  closeIdle(): void {
    for (const { socket } of this.#idle) socket.destroy();
  }

  #admit(socket: Socket, isPlainHttp: boolean): boolean {
    const { share, max } = this.#cap;
    const limit = Math.max(1, Math.min(max, Math.floor(this.#openFilesMax() * share)));
    const address = unmapIpv4Address(socket.remoteAddress);
    while (this.#connections.size >= limit) {
      this.#logLimit(limit, address);
      const evicted = this.#nextToEvict(address);
      if (evicted === undefined) {
        this.#refuse(socket, isPlainHttp, limit);
        return false;
      }
      this.#evict(evicted, limit);
    }
    const key = connectionKey(socket);
    const connection: Connection = { key, socket, address, isPlainHttp, activeUses: 0 };
    // The client can reuse its port before the previous connection has emitted its close event.
    const previous = this.#connections.get(key);
    if (previous !== undefined) this.#untrack(previous);
    this.#connections.set(key, connection);
    this.#setIdle(connection);
    socket.once("close", () => this.#untrack(connection));
    return true;
  }

  /**
   * Picks an idle connection to evict. If a few addresses flood the listener, their connections are
   * picked first, so that other clients can finish their handshakes.
   */
  #nextToEvict(newAddress: string): Connection | undefined {
    const address = this.#floodingAddresses.has(newAddress)
      ? newAddress
      : first(this.#floodingAddresses);
    return first(address === undefined ? this.#idle : (this.#idleByAddress.get(address) ?? []));
  }

  #evict(connection: Connection, limit: number): void {
    const { socket, isPlainHttp } = connection;
    this.#untrack(connection);
    // A client that has already received a response would mistake the error for the response to its
    // next request.
    if (isPlainHttp && socket.bytesWritten === 0) socket.write(this.#limitResponse(limit));
    socket.destroy();
  }

  #refuse(socket: Socket, isPlainHttp: boolean, limit: number): void {
    socket.on("error", () => socket.destroy());
    if (isPlainHttp) socket.end(this.#limitResponse(limit));
    if (!isPlainHttp || this.#lingeringCount >= lingeringMax) {
      socket.destroy();
      return;
    }
    this.#lingeringCount += 1;
    const timer = setTimeout(() => socket.destroy(), lingerMs).unref();
    socket.resume().once("close", () => {
      clearTimeout(timer);
      this.#lingeringCount -= 1;
    });
  }

  #limitResponse(limit: number): string {
    const message = `too many connections: ${this.#cap.name} has reached its limit of ${limit} connections; close unused connections and try again`;
    const body = `${JSON.stringify({ message })}\n`;
    return `HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\nRetry-After: 1\r\nConnection: close\r\n\r\n${body}`;
  }

  #logLimit(limit: number, address: string): void {
    this.#closedSinceLog += 1;
    const now = performance.now();
    if (now - this.#loggedAt < logEveryMs) return;
    const { name } = this.#cap;
    this.#log.warn(
      { limit, openFilesMax: this.#openFilesMax(), address, closed: this.#closedSinceLog },
      `${name} has reached its connection limit; idle connections are closed first, then new ones are refused`,
    );
    this.#loggedAt = now;
    this.#closedSinceLog = 0;
  }

  #setIdle(connection: Connection): void {
    const { address, socket } = connection;
    const idleForAddress = this.#idleByAddress.get(address) ?? new Set();
    this.#idleByAddress.set(address, idleForAddress.add(connection));
    if (idleForAddress.size > idlePerAddressThreshold) this.#floodingAddresses.add(address);
    this.#idle.add(connection);
    connection.idleTimer = setTimeout(
      () => socket.destroy(),
      connection.idleMs ?? this.#idleMs,
    ).unref();
  }

  #clearIdle(connection: Connection): void {
    if (!this.#idle.delete(connection)) return;
    clearTimeout(connection.idleTimer);
    const { address } = connection;
    const idleForAddress = this.#idleByAddress.get(address);
    idleForAddress?.delete(connection);
    const remaining = idleForAddress?.size ?? 0;
    if (remaining <= idlePerAddressThreshold) this.#floodingAddresses.delete(address);
    if (remaining === 0) this.#idleByAddress.delete(address);
  }

  #untrack(connection: Connection): void {
    this.#clearIdle(connection);
    if (this.#connections.get(connection.key) === connection) {
      this.#connections.delete(connection.key);
    }
  }
}

/**
 * Returns a key that is the same for a TLS socket and its underlying TCP socket. Node.js has no
 * public reference between the two, but they have the same addresses.
 */
function connectionKey(socket: Socket): string | Duplex {
  const { remoteAddress, remotePort, localAddress, localPort } = socket;
  if (remotePort === undefined) return socket;
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
}

function first<T>(values: Iterable<T>): T | undefined {
  const [value] = values;
  return value;
}

let fileLimit = { value: 1_024, readAt: Number.NEGATIVE_INFINITY, uses: 0 };

/** Returns this process's soft limit on open files. */
function openFilesMax(): number {
  const now = performance.now();
  fileLimit.uses += 1;
  if (now - fileLimit.readAt < fileLimitValidMs && fileLimit.uses <= fileLimitUsesMax)
    return fileLimit.value;
  try {
    const [, soft] =
      /^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8")) ?? [];
    fileLimit = { value: Number(soft ?? Number.POSITIVE_INFINITY), readAt: now, uses: 0 };
  } catch {
    // No file descriptor is available to read the file, so use the last known limit.
  }
  return fileLimit.value;
}
