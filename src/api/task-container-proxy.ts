/** Forwards requests for a task's container to the node that runs it. When either connection closes, the other is closed too. */

import { once } from "node:events";
import {
  type ClientRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  request as openRequest,
  type ServerResponse,
} from "node:http";
import { type Duplex, Transform, type Writable } from "node:stream";
import { json } from "node:stream/consumers";
import type { Operation } from "../backend/requests.ts";
import type { ContainerLocation, TaskContainerLocator } from "../backend/services.ts";
import { type ErrorCode, failure, ShoalError } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import { headerBytesMax, nodeAnswerMsMax } from "./limits.ts";
import type { RouteDeclaration } from "./route-table.ts";
import { plainStreamHead } from "./upgrades.ts";

/** The number of execs whose node is remembered. The oldest entry is evicted first. */
const execsMax = 10_000;
/** Hop-by-hop headers (RFC 9110, 7.6.1), and `Expect`, which this server has already handled. */
const unforwardedHeaders = ["connection", "keep-alive", "transfer-encoding", "upgrade", "expect"];

const errorCodes: Readonly<Record<number, ErrorCode>> = {
  400: "invalid",
  404: "not-found",
  409: "conflict",
  503: "unavailable",
};

type Node = NonNullable<ContainerLocation["node"]>;

export class TaskContainerProxy {
  readonly #backend: TaskContainerLocator;
  readonly #nodesByExecId = new Map<string, Node>();

  constructor(backend: TaskContainerLocator) {
    this.#backend = backend;
  }

  /**
   * Finds the container or exec that `reference` identifies. Returns null if it does not belong to
   * a task. `node` is null if the task runs on this node.
   */
  async locate(
    { resource, action }: Operation,
    reference: string,
  ): Promise<{ readonly id: string; readonly node: Node | null } | null> {
    if (resource === "exec") {
      const node = this.#nodesByExecId.get(reference);
      return node === undefined ? null : { id: reference, node };
    }
    const location = await this.#backend.find(reference, action === "exec");
    return location && { id: location.containerId, node: location.node };
  }

  /** Forwards a request that upgrades its connection, and then copies bytes in both directions. */
  async tunnel(request: IncomingMessage, socket: Duplex, node: Node): Promise<void> {
    tunnelRequest(request, socket, await node.connect());
  }

  /** Forwards a plain HTTP request, and streams the response back. */
  async forward(
    request: IncomingMessage,
    response: ServerResponse,
    node: Node,
    { action, resource, onNamedNode }: RouteDeclaration,
  ): Promise<void> {
    const tunnel = await node.connect();
    const { method, url } = request;
    const headers = { ...forwardableHeaders(request.headers), connection: "close" };
    const outgoing = openRequest({
      method,
      path: url,
      headers,
      createConnection: () => tunnel,
    });
    response.once("close", () => tunnel.destroy());
    const remoteResponse = new Promise<IncomingMessage>((resolve, reject) => {
      outgoing.once("response", resolve);
      outgoing.once("error", (error) =>
        reject(failure("unavailable", `node ${node.name}: ${clientMessage(error)}`, error)),
      );
    });
    if (onNamedNode) limitAnswerTime(outgoing, action === "logs");
    request.pipe(outgoing);
    const incoming = await remoteResponse;
    const status = incoming.statusCode ?? 500;
    // The audit record reads the headers that have been set when the response starts.
    for (const [name, value = ""] of Object.entries(forwardableHeaders(incoming.headers))) {
      response.setHeader(name, value);
    }
    response.writeHead(status);
    // Flush the headers immediately, because a followed log may not produce output for a long time.
    response.flushHeaders();
    if (resource === "container" && action === "exec" && status === 201) {
      const chunks: Buffer[] = [];
      for await (const chunk of incoming) chunks.push(chunk as Buffer);
      const body = Buffer.concat(chunks);
      this.#recordExecNode((JSON.parse(body.toString()) as { readonly Id: string }).Id, node);
      response.end(body);
      return;
    }
    // Abort the connection, so that a truncated response does not look complete.
    incoming.once("error", () => response.destroy());
    incoming.pipe(response);
  }

  /** Creates an exec on another node from `options`, and returns its ID. */
  async createExec(node: Node, containerId: string, options: object): Promise<string> {
    const tunnel = await node.connect();
    try {
      const outgoing = openRequest({
        method: "POST",
        path: `/containers/${encodeURIComponent(containerId)}/exec`,
        headers: { "content-type": "application/json", connection: "close" },
        createConnection: () => tunnel,
      });
      const [incoming] = await once(outgoing.end(JSON.stringify(options)), "response");
      const { Id, message = "" } = (await json(incoming)) as { Id?: string; message?: string };
      if (Id === undefined) throw failure(errorCodes[incoming.statusCode] ?? "internal", message);
      this.#recordExecNode(Id, node);
      return Id;
    } catch (error) {
      if (error instanceof ShoalError) throw error;
      throw failure("unavailable", `node ${node.name}: ${clientMessage(error)}`, error);
    } finally {
      tunnel.destroy();
    }
  }

  #recordExecNode(execId: string, node: Node): void {
    this.#nodesByExecId.set(execId, node);
    const [oldest] = this.#nodesByExecId.keys();
    if (this.#nodesByExecId.size > execsMax && oldest !== undefined)
      this.#nodesByExecId.delete(oldest);
  }
}

function limitAnswerTime(outgoing: ClientRequest, isStream: boolean): void {
  const advice =
    outgoing.method === "GET" ? "check its daemon" : "the change may still take effect";
  const message = `no answer within ${nodeAnswerMsMax / 1000} seconds; ${advice}`;
  const timer = setTimeout(() => outgoing.destroy(new Error(message)), nodeAnswerMsMax);
  outgoing.once("close", () => clearTimeout(timer));
  if (isStream) outgoing.once("response", () => clearTimeout(timer));
}

export function forwardableHeaders(headers: IncomingHttpHeaders): IncomingHttpHeaders {
  return Object.fromEntries(
    Object.entries(headers).filter(([name]) => !unforwardedHeaders.includes(name)),
  );
}

/**
 * Sends a request that takes over its connection, and then copies bytes in both directions. A
 * half-close affects only one direction, and a full close of either connection closes the other.
 */
export function tunnelRequest(request: IncomingMessage, client: Duplex, tunnel: Duplex): void {
  tunnel.write(serializeUpgradeRequest(request));
  tunnel.on("error", () => client.destroy());
  // After both directions have ended, the last input may still be in a buffer.
  client.on("close", () =>
    client.readableEnded && tunnel.readableEnded ? closeWhenFlushed(tunnel) : tunnel.destroy(),
  );
  client.pipe(tunnel);
  const response = "upgrade" in request.headers ? tunnel : tunnel.pipe(withPlainHead());
  // Output that was received before the end of the tunnel must still reach the client.
  tunnel.on("close", () => (tunnel.readableEnded ? closeWhenFlushed(client) : client.destroy()));
  response.pipe(client);
}

/**
 * Serializes the request, with the possibly rewritten URL. It always asks for an upgrade, so that
 * the other daemon never reads the client's stream as further requests.
 */
function serializeUpgradeRequest({ method, url, rawHeaders }: IncomingMessage): string {
  const lines = [`${method} ${url} HTTP/1.1`, "Connection: Upgrade"];
  for (let index = 0; index < rawHeaders.length; index += 2) {
    const line = `${rawHeaders[index]}: ${rawHeaders[index + 1]}`;
    if (!/^(connection: |upgrade: $)/i.test(line)) lines.push(line);
  }
  if (!lines.some((line) => /^upgrade: /i.test(line))) lines.push("Upgrade: tcp");
  return `${lines.join("\r\n")}\r\n\r\n`;
}

/** Replaces the head of an upgrade response, for a client that did not ask for an upgrade. */
function withPlainHead(): Transform {
  let start: Buffer | null = Buffer.alloc(0);
  return new Transform({
    transform(chunk: Buffer, _encoding, done) {
      if (start === null) return done(null, chunk);
      start = Buffer.concat([start, chunk]);
      const end = start.indexOf("\r\n\r\n");
      if (end < 0 && start.byteLength <= headerBytesMax) return done();
      const received = start;
      start = null;
      if (end < 0 || !received.subarray(0, 13).equals(Buffer.from("HTTP/1.1 101 "))) {
        return done(null, received);
      }
      done(
        null,
        Buffer.concat([Buffer.from(`HTTP/1.1 ${plainStreamHead}`), received.subarray(end)]),
      );
    },
  });
}

export function closeWhenFlushed(stream: Writable): void {
  if (stream.writableFinished) stream.destroy();
  else stream.once("finish", () => stream.destroy());
}
