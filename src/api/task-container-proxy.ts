/** Forwards requests for a task's container to the node that runs it. When either connection closes, the other is closed too. */

import {
  type IncomingHttpHeaders,
  type IncomingMessage,
  request as openRequest,
  type ServerResponse,
} from "node:http";
import type { Duplex } from "node:stream";
import type { Operation } from "../backend/requests.ts";
import type { ElsewhereBackend, PlaceOfContainer } from "../backend/services.ts";
import { failure } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";

/** The number of execs whose node is remembered. The oldest entry is evicted first. */
const execsMax = 10_000;
/** Hop-by-hop headers (RFC 9110, 7.6.1), and `Expect`, which this server has already answered. */
const ownHeaders = ["connection", "keep-alive", "transfer-encoding", "upgrade", "expect"];

type Node = NonNullable<PlaceOfContainer["node"]>;

export class TaskContainerProxy {
  readonly #backend: ElsewhereBackend;
  readonly #execs = new Map<string, Node>();

  constructor(backend: ElsewhereBackend) {
    this.#backend = backend;
  }

  /**
   * Finds the container or exec that `reference` names. The result is null if it belongs to no
   * task, and its `node` is null if the task runs on this node.
   */
  async locate(
    { resource }: Operation,
    reference: string,
  ): Promise<{ readonly id: string; readonly node: Node | null } | null> {
    if (resource === "exec") {
      const node = this.#execs.get(reference);
      return node === undefined ? null : { id: reference, node };
    }
    const location = await this.#backend.find(reference);
    return location && { id: location.containerId, node: location.node };
  }

  /** Forwards a request that upgrades its connection, and then copies bytes in both directions. */
  async tunnel(request: IncomingMessage, socket: Duplex, node: Node): Promise<void> {
    const tunnel = await node.connect();
    tunnel.write(headOf(request));
    join(socket, tunnel);
  }

  /** Forwards a plain HTTP request, and streams the response back. */
  async forward(
    request: IncomingMessage,
    response: ServerResponse,
    node: Node,
    { action, resource }: Operation,
  ): Promise<void> {
    const tunnel = await node.connect();
    const { method, url } = request;
    const headers = { ...plainHeaders(request.headers), connection: "close" };
    const outgoing = openRequest({
      method,
      path: url,
      headers,
      createConnection: () => tunnel,
    });
    response.once("close", () => tunnel.destroy());
    const answer = new Promise<IncomingMessage>((resolve, reject) => {
      outgoing.once("response", resolve);
      outgoing.once("error", (error) =>
        reject(failure("unavailable", `node ${node.name}: ${clientMessage(error)}`, error)),
      );
    });
    request.pipe(outgoing);
    const incoming = await answer;
    const status = incoming.statusCode ?? 500;
    response.writeHead(status, plainHeaders(incoming.headers));
    // Headers leave at once, for whoever follows a log that is silent.
    response.flushHeaders();
    if (resource === "container" && action === "exec" && status === 201) {
      const pieces: Buffer[] = [];
      for await (const piece of incoming) pieces.push(piece as Buffer);
      const body = Buffer.concat(pieces);
      this.#remember((JSON.parse(body.toString()) as { readonly Id: string }).Id, node);
      response.end(body);
      return;
    }
    // Half an answer must not look like a whole one.
    incoming.once("error", () => response.destroy());
    incoming.pipe(response);
  }

  #remember(execId: string, node: Node): void {
    this.#execs.set(execId, node);
    const [oldest] = this.#execs.keys();
    if (this.#execs.size > execsMax && oldest !== undefined) this.#execs.delete(oldest);
  }
}

function plainHeaders(headers: IncomingHttpHeaders): IncomingHttpHeaders {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !ownHeaders.includes(name)));
}

/** The first lines of a request as they came, with the URL as it is now. */
function headOf({ method, url, rawHeaders }: IncomingMessage): string {
  const lines = [`${method} ${url} HTTP/1.1`];
  for (let at = 0; at < rawHeaders.length; at += 2) {
    lines.push(`${rawHeaders[at]}: ${rawHeaders[at + 1]}`);
  }
  return `${lines.join("\r\n")}\r\n\r\n`;
}

/** Carries bytes both ways. The end of one way leaves the other open; a connection that is gone takes the other with it. */
function join(client: Duplex, tunnel: Duplex): void {
  tunnel.on("error", () => client.destroy());
  client.on("close", () => tunnel.destroy());
  tunnel.on("close", () => client.destroy());
  client.pipe(tunnel);
  tunnel.pipe(client);
}
