/** Hands requests for a task's container to the node that runs it, byte by byte: whoever ends a connection ends it on both sides. */

import {
  type IncomingHttpHeaders,
  type IncomingMessage,
  request as openRequest,
  type ServerResponse,
} from "node:http";
import type { Duplex } from "node:stream";
import type { ElsewhereBackend, PlaceOfContainer } from "../backend/services.ts";
import { failure, ShoalError, statusOf } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import { type TaskRequest, taskRequestOf, withReference } from "./task-requests.ts";

/** Programs of `docker exec` whose node is remembered; the oldest is forgotten first. */
const execsMax = 10_000;
/** Headers of one connection alone (RFC 9110, 7.6.1), and one that this server has answered. */
const ownHeaders = ["connection", "keep-alive", "transfer-encoding", "upgrade", "expect"];

type Node = NonNullable<PlaceOfContainer["node"]>;

export class Elsewhere {
  readonly #backend: ElsewhereBackend;
  readonly #execs = new Map<string, Node>();

  constructor(backend: ElsewhereBackend) {
    this.#backend = backend;
  }

  /** Answers `request` when another node has its container. Otherwise `usual` does, with the container's id in the URL where the name is one that only managers know. */
  answer(request: IncomingMessage, response: ServerResponse, usual: () => void): void {
    const asked = taskRequestOf(request.method, request.url);
    if (asked === null) {
      usual();
      return;
    }
    this.#nodeOf(request, asked)
      .then(async (node) => {
        if (node === null) return usual();
        await this.#forward(request, response, node, asked.verb === "exec");
      })
      .catch((error: unknown) => {
        if (response.headersSent) return void response.destroy();
        const { status, body } = refusalOf(error);
        response.writeHead(status, { "content-type": "application/json" }).end(body);
      });
  }

  /** Answers a request whose connection becomes a stream, as `answer` does the others. */
  upgrade(request: IncomingMessage, socket: Duplex, usual: () => void): void {
    const asked = taskRequestOf(request.method, request.url);
    if (asked === null) {
      usual();
      return;
    }
    this.#nodeOf(request, asked)
      .then(async (node) => {
        if (node === null) return usual();
        const tunnel = await node.connect();
        tunnel.write(headOf(request));
        join(socket, tunnel);
      })
      .catch((error: unknown) => {
        const { status, body } = refusalOf(error);
        const length = Buffer.byteLength(body);
        socket.end(
          `HTTP/1.1 ${status} \r\nContent-Type: application/json\r\nContent-Length: ${length}\r\nConnection: close\r\n\r\n${body}`,
        );
      });
  }

  /** Null: this node answers. */
  async #nodeOf(request: IncomingMessage, asked: TaskRequest): Promise<Node | null> {
    if (asked.kind === "exec") return this.#execs.get(asked.reference) ?? null;
    const place = await this.#backend.find(asked.reference);
    if (place === null) return null;
    request.url = withReference(request.url ?? "/", place.containerId);
    return place.node;
  }

  async #forward(
    request: IncomingMessage,
    response: ServerResponse,
    node: Node,
    makesExec: boolean,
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
    if (makesExec && status === 201) {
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

function refusalOf(error: unknown): { readonly status: number; readonly body: string } {
  const status = error instanceof ShoalError ? statusOf(error.code) : 500;
  return { status, body: `${JSON.stringify({ message: clientMessage(error) })}\n` };
}
