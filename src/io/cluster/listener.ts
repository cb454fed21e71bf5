/**
 * The server for the cluster port (2377), which serves HTTPS and WebSockets with mutual TLS. A
 * client is identified by its certificate. `requiredRights` lists the right that each path
 * requires, and `PeerAccess` checks whether the client currently has it.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer, type Server } from "node:https";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import { type WebSocket, WebSocketServer } from "ws";
import { listenDualStack } from "../../lib/dual-stack.ts";
import { errorMessage, failure, httpStatusForCode, ShoalError } from "../../lib/errors.ts";
import { joinAddress, unmapIpv4Address } from "../../lib/host-port.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import type { Log } from "../../lib/log.ts";
import type { Identity } from "../../wire/authority.ts";
import {
  historyIdleMs,
  joinBodyBytesMax,
  messageBytesMax,
  pingIntervalMs,
  raftFrameBytesMax,
} from "../../wire/limits.ts";
import { clusterPaths } from "../../wire/session.ts";
import { ConnectionLimit, listenerCaps } from "../connections/connection-limit.ts";
import { keyDigest } from "./authority-keys.ts";
import { identityFromSubject } from "./certificates.ts";
import { waitForDrain } from "./drained.ts";
import { OpenGrants, type PeerAccess, type RequiredRight } from "./open-grants.ts";

/**
 * @limit Connections: Time without an authorized request on the cluster port, in milliseconds. The
 * connection is closed.
 */
const unauthorizedMsMax = 60_000;

/** The node's own certificate and key, and the CA that it trusts. */
export interface TlsIdentity {
  readonly caPem: string;
  readonly certificatePem: string;
  readonly keyPem: string;
}
export interface ClusterHandlers {
  /**
   * Returns the root certificate. The certificate is public, and a joining node verifies it against
   * the digest in the join token.
   */
  ca(): unknown;
  join(body: unknown, remoteAddress: string): Promise<unknown>;
  renew(body: unknown, peer: Identity): Promise<unknown>;
  /** Handles network attachment requests for the peer's containers. */
  attachments(body: unknown, peer: Identity): Promise<unknown>;
  /** Returns the registry logins for an image that the peer has to pull. */
  registryLogins(body: unknown, peer: Identity): Promise<unknown>;
  /** Returns which of the peer's images the swarm's services use. */
  usedImages(body: unknown, peer: Identity): Promise<unknown>;
  /** Tests this node's connectivity to other nodes on behalf of a manager. */
  networkCheck(body: unknown): Promise<unknown>;
  /** Measures or prunes this node's disk on behalf of a manager. */
  disk(body: unknown): Promise<unknown>;
  /** Gives a manager this node's measurements, or its copy of the metrics history. */
  history(body: unknown): Promise<unknown>;
  /** Lists the snapshots in a backup repository on behalf of a manager. */
  snapshots(body: unknown): Promise<unknown>;
  /** Probes or removes one of this node's volumes on behalf of a manager. */
  volumes(body: unknown): Promise<unknown>;
  /** Sends a manager a file of a volume or of a snapshot, or the list of a directory. */
  volumeFiles(body: unknown, response: ServerResponse): Promise<void>;
  /** Accepts the session of a node's agent. */
  session(socket: WebSocket, peer: Identity, address: string): void;
  /** Accepts the connection over which a follower relays its nodes' sessions. */
  relay(socket: WebSocket, peer: Identity): void;
  /** Accepts a Raft connection from another manager. */
  raft(socket: WebSocket, peer: Identity): void;
  /** Streams a task's log until it ends or the client disconnects. */
  logs(query: URLSearchParams, signal: AbortSignal): AsyncIterable<string>;
  /** Accepts a manager's connection to this node's API. */
  engine(connection: Duplex, peer: Identity): void;
  /** Accepts a manager's connection to this node's builder. */
  builder(connection: Duplex): void;
  /** Accepts a connection on which a node forwards the API requests of one of its tasks. */
  taskApi(connection: Duplex, peer: Identity, taskId: string): void;
  /** Returns the server for a route to the dashboard or the registry. Throws to refuse the connection. */
  builtIn(query: URLSearchParams): (connection: Duplex) => void;
  /** Accepts the connection of a node that copies a managed volume. */
  volumeCopy(connection: Duplex, peer: Identity): void;
  /** Accepts a manager that searches the log archive, and a node that sends a copy of its logs. */
  readonly logArchive: {
    acceptManager(connection: Duplex): void;
    acceptCopies(connection: Duplex, nodeId: string): void;
  };
  /** Serves an image blob. `address` is the client's address. */
  blobs(
    digest: string,
    query: URLSearchParams,
    address: string,
    response: ServerResponse,
    peer: Identity,
  ): Promise<void>;
  /**
   * Returns the current rights of the node `nodeId`. Workers request them to authorize their peers.
   */
  nodeRights(nodeId: string): Promise<unknown>;
  /** Returns the addresses of nodes that have run `image`, or of its sources near the node. */
  imageHolders(image: string, nodeId: string, isNear: boolean): readonly string[];
  readonly access: PeerAccess;
  /** Returns true if this is the node's last known key. `key` is the SHA-256 of the public key. */
  isLastKnownKey(nodeId: string, key: string): boolean | Promise<boolean>;
}
export interface ClusterListener {
  /** The bound address as `host:port`. */
  readonly address: string;
  /** Sets the certificate for new handshakes. */
  setIdentity(identity: TlsIdentity): void;
  /** Serves a connection that another socket has accepted. */
  accept(connection: Duplex): void;
  close(): Promise<void>;
}

/** The right that each path requires of the client. */
const requiredRights: Readonly<Record<string, RequiredRight | "nothing">> = {
  [clusterPaths.ca]: "nothing",
  [clusterPaths.join]: "nothing",
  [clusterPaths.renew]: "node",
  [clusterPaths.attachments]: "node",
  [clusterPaths.registryLogins]: "node",
  [clusterPaths.usedImages]: "node",
  [clusterPaths.networkCheck]: "manager",
  [clusterPaths.disk]: "manager",
  [clusterPaths.history]: "manager",
  [clusterPaths.snapshots]: "manager",
  [clusterPaths.volumes]: "manager",
  [clusterPaths.volumeFiles]: "manager",
  [clusterPaths.session]: "node",
  [clusterPaths.raft]: "raft",
  [clusterPaths.relay]: "manager",
  [clusterPaths.logs]: "manager",
  [clusterPaths.logArchive]: "manager",
  [clusterPaths.logCopy]: "member",
  [clusterPaths.engine]: "manager",
  [clusterPaths.builder]: "manager",
  [clusterPaths.taskApi]: "node",
  [clusterPaths.builtIn]: "member",
  [clusterPaths.blobs]: "member",
  [clusterPaths.volumeCopy]: "member",
  [clusterPaths.nodeRights]: "node",
  [clusterPaths.imageHolders]: "member",
};

/** The paths that upgrade to a raw stream instead of a WebSocket. */
const streamPaths: readonly string[] = [
  clusterPaths.engine,
  clusterPaths.builder,
  clusterPaths.taskApi,
  clusterPaths.builtIn,
  clusterPaths.volumeCopy,
  clusterPaths.logArchive,
  clusterPaths.logCopy,
];
const upgradedPaths: readonly string[] = [
  clusterPaths.session,
  clusterPaths.raft,
  clusterPaths.relay,
  ...streamPaths,
];
/** The protocol of a connection to a node's API, in its `Upgrade` header. */
export const engineProtocol = "shoal-engine";

/**
 * Starts listening. Rejects with ShoalError("unavailable"), including the address, if it is already
 * in use.
 */
export async function listenForCluster(
  host: string,
  port: number,
  identity: TlsIdentity,
  clusterId: string,
  handlers: ClusterHandlers,
  log: Log,
): Promise<ClusterListener> {
  const listener = new MutualTlsListener(
    joinAddress(host, port),
    identity,
    clusterId,
    handlers,
    log,
  );
  await listener.listen(host, port);
  return listener;
}

class MutualTlsListener implements ClusterListener {
  readonly address: string;
  readonly #clusterId: string;
  readonly #handlers: ClusterHandlers;
  readonly #log: Log;
  readonly #server: Server;
  readonly #limit: ConnectionLimit;
  readonly #grants: OpenGrants;
  readonly #sessionServer = createWebSocketServer(messageBytesMax);
  readonly #managerServer = createWebSocketServer(raftFrameBytesMax);
  /** The connections that have been upgraded from HTTP, or whose upgrade is being rejected. */
  readonly #upgraded = new Set<Duplex>();

  constructor(
    address: string,
    identity: TlsIdentity,
    clusterId: string,
    handlers: ClusterHandlers,
    log: Log,
  ) {
    this.address = address;
    this.#clusterId = clusterId;
    this.#handlers = handlers;
    this.#log = log;
    // The certificate is checked in #authorize instead of during the handshake, because some paths
    // do not need one.
    const access = { requestCert: true, rejectUnauthorized: false };
    this.#server = createServer({ ...tlsOptions(identity), ...access });
    this.#limit = new ConnectionLimit(listenerCaps.cluster, log, { idleMs: unauthorizedMsMax });
    this.#limit.trackConnections(this.#server, false);
    this.#grants = new OpenGrants(handlers.access, log);
  }

  async listen(host: string, port: number): Promise<void> {
    const log = this.#log;
    this.#server.on("request", (request, response) => {
      this.#handleRequest(request, response).catch((error: unknown) => {
        log.error({ error: errorMessage(error) }, "failed to handle a request from a node");
        response.destroy();
      });
    });
    this.#server.on("upgrade", (request: IncomingMessage, socket: Duplex, head: Buffer) => {
      this.#upgrade(request, socket, head).catch((error: unknown) => {
        log.debug({ error: errorMessage(error) }, "upgrading a connection failed");
        socket.destroy();
      });
    });
    this.#server.on("tlsClientError", (error) =>
      log.debug({ error: error.message }, "TLS handshake failed"),
    );
    await listenDualStack(host, (address) => listen(this.#server, address, port));
    this.#server.on("error", (error) =>
      log.error({ error: error.message }, "the cluster listener failed"),
    );
  }

  accept(connection: Duplex): void {
    this.#server.emit("connection", connection);
  }

  setIdentity(identity: TlsIdentity): void {
    this.#server.setSecureContext(tlsOptions(identity));
  }

  async close(): Promise<void> {
    this.#grants.close();
    for (const { clients } of [this.#sessionServer, this.#managerServer]) {
      for (const client of clients) client.terminate();
    }
    for (const connection of this.#upgraded) connection.destroy();
    await new Promise<void>((resolve) => {
      this.#server.close(() => resolve());
      this.#server.closeAllConnections();
      this.#limit.closeIdle();
    });
  }

  /**
   * Returns the client's identity, or null if the path does not require one. Rejects with the error
   * to send to the client. The connection counts as active until `exchange` closes. During that
   * time, the connection is closed if the client loses its rights.
   */
  async #authorize(
    request: IncomingMessage,
    path: string,
    exchange: ServerResponse | Duplex,
  ): Promise<Identity | null> {
    const requiredRight = requiredRights[path];
    if (requiredRight === undefined) throw failure("not-found", `no such path: ${path}`);
    if (requiredRight === "nothing") return null;
    const socket = request.socket as TLSSocket;
    const peer = getPeerIdentity(socket);
    const isAuthenticated =
      socket.authorized || (path === clusterPaths.renew && (await this.#hasLastKnownKey(socket)));
    if (!isAuthenticated || peer === null) {
      throw failure(
        "unauthorized",
        `${path}: a certificate of this cluster is needed: ${String(socket.authorizationError ?? "none was given")}`,
      );
    }
    const { nodeId, clusterId, role } = peer;
    if (clusterId !== this.#clusterId) {
      throw failure(
        "unauthorized",
        `${path}: the certificate of ${nodeId} belongs to another cluster`,
      );
    }
    if ((requiredRight === "manager" || requiredRight === "raft") && role !== "manager") {
      throw failure(
        "forbidden",
        `${path}: node ${nodeId} is a ${role}; this needs a manager's certificate`,
      );
    }
    const key = () => {
      const certificate = socket.getPeerX509Certificate();
      return certificate === undefined ? "" : keyDigest(certificate);
    };
    const release = await this.#grants.grant({ ...peer, key }, requiredRight, socket);
    if (socket.destroyed) {
      release();
      throw failure("unavailable", `${path}: the connection of node ${nodeId} is closed`);
    }
    exchange.once("close", release);
    exchange.once("close", this.#limit.markInUse(socket));
    return peer;
  }

  /**
   * Returns true for a node that may renew a certificate that does not verify, because it has
   * expired, is not valid yet, or is from a root that was rotated while the node was offline. The
   * handshake proves that the node has its last known key. An attacker with the old root's key could
   * forge the node's certificate, but would not have the node's key.
   */
  async #hasLastKnownKey(socket: TLSSocket): Promise<boolean> {
    const certificate = socket.getPeerX509Certificate();
    const peer = getPeerIdentity(socket);
    if (certificate === undefined || peer === null) return false;
    return await this.#handlers.isLastKnownKey(peer.nodeId, keyDigest(certificate));
  }

  async #handleRequest(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const url = new URL(request.url ?? "/", "https://cluster");
    try {
      await this.#route(url, request, response);
    } catch (error) {
      const { status, code } = toErrorStatus(error);
      const message = errorMessage(error);
      if (status === 500) {
        this.#log.error(
          { path: url.pathname, error: message },
          "failed to handle a request from a node",
        );
      }
      if (response.headersSent) response.destroy();
      else reply(response, status, { code, message });
    }
  }

  /** Keeps a connection open after the response, for longer than the HTTP server would. */
  #keepOpen(socket: Socket, response: ServerResponse, idleMs: number): void {
    if (!response.shouldKeepAlive) return;
    this.#limit.allowIdle(socket, idleMs);
    response.setHeader("Keep-Alive", `timeout=${idleMs / 1000}`);
    response.once("finish", () => socket.setTimeout(0));
  }

  async #route(url: URL, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname: path, searchParams: query } = url;
    const handlers = this.#handlers;
    const isBlob = path.startsWith(`${clusterPaths.blobs}/`);
    const peer = await this.#authorize(request, isBlob ? clusterPaths.blobs : path, response);
    const address = unmapIpv4Address(request.socket.remoteAddress);
    if (isBlob && peer !== null) {
      const digest = path.slice(clusterPaths.blobs.length + 1);
      return await handlers.blobs(digest, query, address, response, peer);
    }
    if (path === clusterPaths.ca) return reply(response, 200, handlers.ca());
    if (path === clusterPaths.join) {
      const body = await readBody(request);
      const joined = handlers.join(body, address).finally(this.#limit.markInUse(request.socket));
      return reply(response, 200, await joined);
    }
    if (path === clusterPaths.nodeRights) {
      return reply(response, 200, await handlers.nodeRights(query.get("node") ?? ""));
    }
    if (path === clusterPaths.imageHolders && peer !== null) {
      const image = query.get("image") ?? "";
      return reply(response, 200, handlers.imageHolders(image, peer.nodeId, query.has("near")));
    }
    if (path === clusterPaths.renew && peer !== null) {
      return reply(response, 200, await handlers.renew(await readBody(request), peer));
    }
    if (path === clusterPaths.attachments && peer !== null) {
      return reply(response, 200, await handlers.attachments(await readBody(request), peer));
    }
    if (path === clusterPaths.registryLogins && peer !== null) {
      return reply(response, 200, await handlers.registryLogins(await readBody(request), peer));
    }
    if (path === clusterPaths.usedImages && peer !== null) {
      return reply(response, 200, await handlers.usedImages(await readBody(request), peer));
    }
    if (path === clusterPaths.networkCheck) {
      return reply(response, 200, await handlers.networkCheck(await readBody(request)));
    }
    if (path === clusterPaths.history) {
      this.#keepOpen(request.socket, response, historyIdleMs);
      return reply(response, 200, await handlers.history(await readBody(request)));
    }
    if (path === clusterPaths.disk) {
      return reply(response, 200, await handlers.disk(await readBody(request)));
    }
    if (path === clusterPaths.snapshots) {
      return reply(response, 200, await handlers.snapshots(await readBody(request)));
    }
    if (path === clusterPaths.volumeFiles) {
      return await handlers.volumeFiles(await readBody(request), response);
    }
    if (path === clusterPaths.volumes) {
      return reply(response, 200, await handlers.volumes(await readBody(request)));
    }
    if (path === clusterPaths.logs) return await this.#writeLogs(response, query);
    throw failure(
      "not-found",
      `${path} accepts only upgrade requests, such as a WebSocket handshake`,
    );
  }

  /**
   * Streams log lines to the client. Empty lines are keepalives, so that the client can distinguish
   * an idle log from a lost connection.
   */
  async #writeLogs(response: ServerResponse, query: URLSearchParams): Promise<void> {
    const disconnected = new AbortController();
    response.on("close", () => disconnected.abort());
    response.writeHead(200, { "Content-Type": "application/x-ndjson" });
    response.flushHeaders();
    const keepAliveTimer = setInterval(() => {
      if (!response.writableNeedDrain) response.write("\n");
    }, pingIntervalMs);
    try {
      for await (const line of this.#handlers.logs(query, disconnected.signal)) {
        if (!response.write(line)) await waitForDrain(response);
      }
    } finally {
      clearInterval(keepAliveTimer);
    }
    response.end();
  }

  async #upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    socket.on("error", (error) =>
      this.#log.debug({ error: error.message }, "an upgraded connection failed"),
    );
    const { pathname: path, searchParams: query } = new URL(request.url ?? "/", "https://cluster");
    this.#upgraded.add(socket);
    socket.once("close", () => this.#upgraded.delete(socket));
    let peer: Identity;
    let serveBuiltIn: ((connection: Duplex) => void) | null = null;
    try {
      const identity = await this.#authorize(request, path, socket);
      if (identity === null || !upgradedPaths.includes(path)) {
        throw failure("not-found", `${path} is not a websocket`);
      }
      peer = identity;
      if (path === clusterPaths.builtIn) serveBuiltIn = this.#handlers.builtIn(query);
    } catch (error) {
      refuseUpgrade(socket, error);
      return;
    }
    if (streamPaths.includes(path)) {
      // A process can still write output after its input has closed.
      socket.allowHalfOpen = true;
      if (head.byteLength > 0) socket.unshift(head);
      socket.write(
        `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${engineProtocol}\r\n\r\n`,
      );
      if (serveBuiltIn !== null) serveBuiltIn(socket);
      else if (path === clusterPaths.engine) this.#handlers.engine(socket, peer);
      else if (path === clusterPaths.builder) this.#handlers.builder(socket);
      else if (path === clusterPaths.volumeCopy) this.#handlers.volumeCopy(socket, peer);
      else if (path === clusterPaths.logArchive) this.#handlers.logArchive.acceptManager(socket);
      else if (path === clusterPaths.logCopy)
        this.#handlers.logArchive.acceptCopies(socket, peer.nodeId);
      else this.#handlers.taskApi(socket, peer, query.get("task") ?? "");
    } else if (path === clusterPaths.raft) {
      this.#managerServer.handleUpgrade(request, socket, head, (webSocket) =>
        this.#handlers.raft(webSocket, peer),
      );
    } else if (path === clusterPaths.relay) {
      this.#managerServer.handleUpgrade(request, socket, head, (webSocket) =>
        this.#handlers.relay(webSocket, peer),
      );
    } else {
      const address = unmapIpv4Address(request.socket.remoteAddress);
      this.#sessionServer.handleUpgrade(request, socket, head, (webSocket) =>
        this.#handlers.session(webSocket, peer, address),
      );
    }
  }
}

function createWebSocketServer(maxPayload: number): WebSocketServer {
  return new WebSocketServer({ noServer: true, maxPayload, perMessageDeflate: false });
}

function toErrorStatus(error: unknown): { readonly status: number; readonly code: string } {
  return error instanceof ShoalError
    ? { status: httpStatusForCode(error.code), code: error.code }
    : { status: 500, code: "internal" };
}

function refuseUpgrade(socket: Duplex, error: unknown): void {
  const body = JSON.stringify({ message: errorMessage(error) });
  // Drain the rest of the client's data, or the connection would stay open.
  socket.resume();
  socket.end(
    `HTTP/1.1 ${toErrorStatus(error).status} Refused\r\nContent-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`,
  );
}

function tlsOptions(identity: TlsIdentity) {
  return {
    ca: identity.caPem,
    cert: identity.certificatePem,
    key: identity.keyPem,
    minVersion: "TLSv1.2",
  } as const;
}

async function listen(server: Server, host: string, port: number): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    server.once("error", (error: NodeJS.ErrnoException) => {
      const reason = error.code === "EADDRINUSE" ? "the address is already in use" : error.message;
      reject(
        failure(
          "unavailable",
          `listening for the cluster on ${joinAddress(host, port)}: ${reason}`,
          error,
        ),
      );
    });
    server.listen(port, host, () => {
      server.removeAllListeners("error");
      resolve();
    });
  });
}

/** Returns the identity in the peer's certificate, whether or not it is trusted. */
export function getPeerIdentity(socket: TLSSocket): Identity | null {
  const subject = socket.getPeerCertificate()?.subject;
  return subject
    ? identityFromSubject(firstValue(subject.CN), firstValue(subject.OU), firstValue(subject.O))
    : null;
}

function firstValue(value: string | string[] | undefined): string | undefined {
  return Array.isArray(value) ? value[0] : value;
}

async function readBody(request: IncomingMessage): Promise<unknown> {
  let text = "";
  for await (const chunk of request.setEncoding("utf8")) {
    text += String(chunk);
    if (text.length > joinBodyBytesMax) {
      throw failure("invalid", `the request is longer than ${joinBodyBytesMax} bytes`);
    }
  }
  try {
    return parseLimitedJson(text, "the request");
  } catch (error) {
    throw failure("invalid", `the request is not valid JSON: ${errorMessage(error)}`, error);
  }
}

function reply(response: ServerResponse, status: number, body: unknown): void {
  const text = JSON.stringify(body);
  response.writeHead(status, {
    "Content-Type": "application/json",
    "Content-Length": Buffer.byteLength(text),
  });
  response.end(text);
}
