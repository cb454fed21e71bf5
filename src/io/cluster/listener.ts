/**
 * The port that nodes know each other by (2377): HTTPS and websockets, mutual TLS.
 * The certificate identifies a client. One table here says what each path needs, and `PeerAccess` says who has it now.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer, type Server } from "node:https";
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import { type WebSocket, WebSocketServer } from "ws";
import { errorMessage, failure, httpStatusForCode, ShoalError } from "../../lib/errors.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import type { Log } from "../../lib/log.ts";
import type { Identity } from "../../manager/ca/authority.ts";
import {
  joinBodyBytesMax,
  messageBytesMax,
  pingIntervalMs,
  raftFrameBytesMax,
} from "../../wire/limits.ts";
import { clusterPaths } from "../../wire/session.ts";
import { ConnectionLimit, listenerCaps } from "../connections/connection-limit.ts";
import { keyDigest } from "./authority-keys.ts";
import { identityFrom } from "./certificates.ts";
import { drained } from "./drained.ts";
import { type Need, OpenGrants, type PeerAccess } from "./open-grants.ts";

/** A connection without an authorized request in progress is closed after this time, in milliseconds. */
const unauthorizedMsMax = 60_000;

/** The node's own certificate and key, and the CA that it trusts. */
export interface TlsIdentity {
  readonly caPem: string;
  readonly certificatePem: string;
  readonly keyPem: string;
}
export interface ClusterHandlers {
  /** The root certificate: public, pinned by the joiner's token. */
  ca(): unknown;
  join(body: unknown, seenAddress: string): Promise<unknown>;
  renew(body: unknown, peer: Identity): Promise<unknown>;
  /** Places of the node's containers on networks. */
  attachments(body: unknown, peer: Identity): Promise<unknown>;
  /** Tries this node's ways to others, for a manager. */
  networkCheck(body: unknown): Promise<unknown>;
  /** A node's agent. */
  session(socket: WebSocket, peer: Identity, address: string): void;
  /** A follower's connection that carries its nodes' sessions. */
  relay(socket: WebSocket, peer: Identity): void;
  /** Another manager's Raft. */
  raft(socket: WebSocket, peer: Identity): void;
  /** Writes a task's log; the socket is closed by the asker or at the end. */
  logs(query: URLSearchParams, signal: AbortSignal): AsyncIterable<string>;
  /** Another manager's connection to this node's API. */
  engine(connection: Duplex, peer: Identity): void;
  /** Writes a blob of an image; `address` is the asker's. */
  blobs(
    digest: string,
    query: URLSearchParams,
    address: string,
    response: ServerResponse,
  ): Promise<void>;
  /** Answers a worker that asks for the current rights of another node. */
  nodeRights(nodeId: string): Promise<unknown>;
  readonly access: PeerAccess;
  /** True when the node was last heard of with this key (SHA-256 of the public one). */
  isKeyOf(nodeId: string, key: string): boolean;
}
export interface ClusterListener {
  /** `host:port` it is bound to. */
  readonly address: string;
  /** New handshakes use this certificate from now on. */
  setIdentity(identity: TlsIdentity): void;
  close(): Promise<void>;
}

/** The right that each path requires of the client. */
const needs: Readonly<Record<string, Need | "nothing">> = {
  [clusterPaths.ca]: "nothing",
  [clusterPaths.join]: "nothing",
  [clusterPaths.renew]: "node",
  [clusterPaths.attachments]: "node",
  [clusterPaths.networkCheck]: "manager",
  [clusterPaths.session]: "node",
  [clusterPaths.raft]: "raft",
  [clusterPaths.relay]: "manager",
  [clusterPaths.logs]: "manager",
  [clusterPaths.engine]: "manager",
  [clusterPaths.blobs]: "member",
  [clusterPaths.nodeRights]: "node",
};

const upgradedPaths: readonly string[] = [
  clusterPaths.session,
  clusterPaths.raft,
  clusterPaths.relay,
  clusterPaths.engine,
];
/** The protocol of a connection to a node's API, in its `Upgrade` header. */
export const engineProtocol = "shoal-engine";

/** Listens on host and port. Rejects with ShoalError("unavailable") naming the address when it is taken. */
export async function listenForCluster(
  host: string,
  port: number,
  identity: TlsIdentity,
  clusterId: string,
  handlers: ClusterHandlers,
  log: Log,
): Promise<ClusterListener> {
  const listener = new MutualTlsListener(`${host}:${port}`, identity, clusterId, handlers, log);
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
  readonly #sessions = webSocketServer(messageBytesMax);
  readonly #managers = webSocketServer(raftFrameBytesMax);
  /** Connections that speak another protocol than HTTP, or are being refused. */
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
    // authorize() looks at the certificate: some paths need none.
    const access = { requestCert: true, rejectUnauthorized: false };
    this.#server = createServer({ ...tlsOptions(identity), ...access });
    this.#limit = new ConnectionLimit(listenerCaps.cluster, log, { idleMs: unauthorizedMsMax });
    this.#limit.guard(this.#server, false);
    this.#grants = new OpenGrants(handlers.access, log);
  }

  async listen(host: string, port: number): Promise<void> {
    const log = this.#log;
    this.#server.on("request", (request, response) => {
      this.#answer(request, response).catch((error: unknown) => {
        log.error({ error: errorMessage(error) }, "answering a node failed");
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
    await listen(this.#server, host, port);
    this.#server.on("error", (error) => log.error({ error: error.message }, "cluster listener"));
  }

  setIdentity(identity: TlsIdentity): void {
    this.#server.setSecureContext(tlsOptions(identity));
  }

  async close(): Promise<void> {
    this.#grants.close();
    for (const { clients } of [this.#sessions, this.#managers]) {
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
   * Returns the client's identity, or null if the path needs none, and rejects with the refusal to send.
   * Until `exchange` closes, the connection is not idle, and it is closed if the client loses its rights.
   */
  async #authorize(
    request: IncomingMessage,
    path: string,
    exchange: ServerResponse | Duplex,
  ): Promise<Identity | null> {
    const need = needs[path];
    if (need === undefined) throw failure("not-found", `no such path: ${path}`);
    if (need === "nothing") return null;
    const socket = request.socket as TLSSocket;
    const peer = peerOf(socket);
    const isKnown = socket.authorized || (path === clusterPaths.renew && this.#isAbsentee(socket));
    if (!isKnown || peer === null) {
      throw failure(
        "unauthorized",
        `${path}: a certificate of this cluster is needed: ${String(socket.authorizationError ?? "none was given")}`,
      );
    }
    const { nodeId, clusterId, role } = peer;
    if (clusterId !== this.#clusterId) {
      throw failure("unauthorized", `${path}: the certificate of ${nodeId} is of another cluster`);
    }
    if ((need === "manager" || need === "raft") && role !== "manager") {
      throw failure(
        "forbidden",
        `${path}: node ${nodeId} is a ${role}; this needs a manager's certificate`,
      );
    }
    const key = () => {
      const certificate = socket.getPeerX509Certificate();
      return certificate === undefined ? "" : keyDigest(certificate);
    };
    const release = await this.#grants.grant({ ...peer, key }, need, socket);
    if (socket.destroyed) {
      release();
      throw failure("unavailable", `${path}: the connection of node ${nodeId} is closed`);
    }
    exchange.once("close", release);
    exchange.once("close", this.#limit.use(socket));
    return peer;
  }

  /**
   * True for a node that was away while the root certificate was changed: it may get a new certificate, because it has
   * the key that it had when it was last here. Whoever has the old root's key can forge its certificate, not that.
   */
  #isAbsentee(socket: TLSSocket): boolean {
    const certificate = socket.getPeerX509Certificate();
    const peer = peerOf(socket);
    if (certificate === undefined || peer === null) return false;
    return (
      Date.parse(certificate.validTo) > Date.now() &&
      this.#handlers.isKeyOf(peer.nodeId, keyDigest(certificate))
    );
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const url = new URL(request.url ?? "/", "https://cluster");
    try {
      await this.#route(url, request, response);
    } catch (error) {
      const { status, code } = refusalOf(error);
      const message = errorMessage(error);
      if (status === 500) {
        this.#log.error({ path: url.pathname, error: message }, "answering a node failed");
      }
      if (response.headersSent) response.destroy();
      else reply(response, status, { code, message });
    }
  }

  async #route(url: URL, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname: path, searchParams: query } = url;
    const handlers = this.#handlers;
    const isBlob = path.startsWith(`${clusterPaths.blobs}/`);
    const peer = await this.#authorize(request, isBlob ? clusterPaths.blobs : path, response);
    const address = plainAddress(request.socket.remoteAddress);
    if (isBlob) {
      const digest = path.slice(clusterPaths.blobs.length + 1);
      return await handlers.blobs(digest, query, address, response);
    }
    if (path === clusterPaths.ca) return reply(response, 200, handlers.ca());
    if (path === clusterPaths.join) {
      const body = await readBody(request);
      const joined = handlers.join(body, address).finally(this.#limit.use(request.socket));
      return reply(response, 200, await joined);
    }
    if (path === clusterPaths.nodeRights) {
      return reply(response, 200, await handlers.nodeRights(query.get("node") ?? ""));
    }
    if (path === clusterPaths.renew && peer !== null) {
      return reply(response, 200, await handlers.renew(await readBody(request), peer));
    }
    if (path === clusterPaths.attachments && peer !== null) {
      return reply(response, 200, await handlers.attachments(await readBody(request), peer));
    }
    if (path === clusterPaths.networkCheck) {
      return reply(response, 200, await handlers.networkCheck(await readBody(request)));
    }
    if (path === clusterPaths.logs) return await this.#writeLogs(response, query);
    throw failure("not-found", `${path} is a websocket`);
  }

  /** The lines of a log as they come; an empty one is a sign of life, so that silence is told from a connection that is lost. */
  async #writeLogs(response: ServerResponse, query: URLSearchParams): Promise<void> {
    const gone = new AbortController();
    response.on("close", () => gone.abort());
    response.writeHead(200, { "Content-Type": "application/x-ndjson" });
    response.flushHeaders();
    const alive = setInterval(() => {
      if (!response.writableNeedDrain) response.write("\n");
    }, pingIntervalMs);
    try {
      for await (const line of this.#handlers.logs(query, gone.signal)) {
        if (!response.write(line)) await drained(response);
      }
    } finally {
      clearInterval(alive);
    }
    response.end();
  }

  async #upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    socket.on("error", (error) => this.#log.debug({ error: error.message }, "upgraded connection"));
    const path = new URL(request.url ?? "/", "https://cluster").pathname;
    this.#upgraded.add(socket);
    socket.once("close", () => this.#upgraded.delete(socket));
    let peer: Identity;
    try {
      const known = await this.#authorize(request, path, socket);
      if (known === null || !upgradedPaths.includes(path)) {
        throw failure("not-found", `${path} is no websocket`);
      }
      peer = known;
    } catch (error) {
      refuseUpgrade(socket, error);
      return;
    }
    if (path === clusterPaths.engine) {
      // The end of what goes into a program is not the end of what it says.
      socket.allowHalfOpen = true;
      if (head.byteLength > 0) socket.unshift(head);
      socket.write(
        `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${engineProtocol}\r\n\r\n`,
      );
      this.#handlers.engine(socket, peer);
    } else if (path === clusterPaths.raft) {
      this.#managers.handleUpgrade(request, socket, head, (webSocket) =>
        this.#handlers.raft(webSocket, peer),
      );
    } else if (path === clusterPaths.relay) {
      this.#managers.handleUpgrade(request, socket, head, (webSocket) =>
        this.#handlers.relay(webSocket, peer),
      );
    } else {
      const address = plainAddress(request.socket.remoteAddress);
      this.#sessions.handleUpgrade(request, socket, head, (webSocket) =>
        this.#handlers.session(webSocket, peer, address),
      );
    }
  }
}

function webSocketServer(maxPayload: number): WebSocketServer {
  return new WebSocketServer({ noServer: true, maxPayload, perMessageDeflate: false });
}

function refusalOf(error: unknown): { readonly status: number; readonly code: string } {
  return error instanceof ShoalError
    ? { status: httpStatusForCode(error.code), code: error.code }
    : { status: 500, code: "internal" };
}

function refuseUpgrade(socket: Duplex, error: unknown): void {
  const body = JSON.stringify({ message: errorMessage(error) });
  // The rest of what a refused node says is read, or its connection would stay open.
  socket.resume();
  socket.end(
    `HTTP/1.1 ${refusalOf(error).status} Refused\r\nContent-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`,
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
      const why = error.code === "EADDRINUSE" ? "the address is already in use" : error.message;
      reject(failure("unavailable", `listening for the cluster on ${host}:${port}: ${why}`, error));
    });
    server.listen(port, host, () => {
      server.removeAllListeners("error");
      resolve();
    });
  });
}

/** The identity in the peer's certificate, whether trusted or not. */
export function peerOf(socket: TLSSocket): Identity | null {
  const subject = socket.getPeerCertificate()?.subject;
  return subject ? identityFrom(first(subject.CN), first(subject.OU), first(subject.O)) : null;
}

function first(value: string | string[] | undefined): string | undefined {
  return Array.isArray(value) ? value[0] : value;
}

/** An IPv4 address that came in on a dual-stack socket, as IPv4. */
function plainAddress(address: string | undefined): string {
  return (address ?? "").replace(/^::ffff:/, "");
}

async function readBody(request: IncomingMessage): Promise<unknown> {
  let text = "";
  for await (const chunk of request) {
    text += String(chunk);
    if (text.length > joinBodyBytesMax) {
      throw failure("invalid", `the request is longer than ${joinBodyBytesMax} bytes`);
    }
  }
  try {
    return parseLimitedJson(text, "the request");
  } catch (error) {
    throw failure("invalid", `the request is no JSON: ${errorMessage(error)}`, error);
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
