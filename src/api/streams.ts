/**
 * Requests whose connection becomes a stream (docker's "hijack"). A client that sends `Upgrade: tcp` gets 101 and then raw bytes both ways;
 * node hands such requests out apart from all others. An older one gets the same output as the body of a usual answer.
 */

import {
  type IncomingHttpHeaders,
  type IncomingMessage,
  type Server,
  ServerResponse,
} from "node:http";
import type { Duplex, Readable, Writable } from "node:stream";
import { ShoalError, statusOf } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import type { Log } from "../lib/log.ts";
import { filledHead, heldOutput, losesEarlyOutput } from "./held-output.ts";
import { jsonBodyBytesMax } from "./limits.ts";
import { parseQuery, type Query, readJsonBody } from "./request.ts";
import { versionOf, withoutVersion } from "./version.ts";

/** Both ways to a client. */
export interface ClientStream {
  /** Null: this client has nothing to say. */
  readonly input: Readable | null;
  readonly output: Writable;
}
export interface StreamRequest {
  part(name: string): string;
  readonly query: Query;
  /** Of the API that the client speaks. */
  readonly version: string;
  json(): Promise<unknown>;
  /** Answers; from then on the connection is the stream. */
  open(contentType: string): ClientStream;
  /** Answers with a status and nothing else. */
  empty(status: number): void;
}
/** Errors before `open` are answered in the usual form. */
export type StreamHandler = (request: StreamRequest) => Promise<void>;

/** Answers a WebSocket's handshake; the stream carries the bytes of its messages. Throws once it has refused. */
export type AcceptWebSocket = (request: IncomingMessage, socket: Duplex) => Duplex;

interface Route {
  readonly method: "GET" | "POST";
  readonly pattern: readonly string[];
  readonly handler: StreamHandler;
}
/** Takes a connection that speaks another protocol from then on. */
export type ConnectionHandler = (connection: Duplex, headers: IncomingHttpHeaders) => void;

type UsualAnswer = (request: IncomingMessage, response: ServerResponse) => void;
/** Takes the connection, or has it go on here. */
export type BeforeUpgrade = (request: IncomingMessage, socket: Duplex, goOn: () => void) => void;

/** The routes that upgraded connections can take. */
export class Upgrades {
  readonly #routes: Route[] = [];
  /** By path and protocol. */
  readonly #protocols = new Map<string, ConnectionHandler>();
  readonly #log: Log;
  readonly #acceptWebSocket: AcceptWebSocket;
  readonly #open = new Set<Duplex>();

  constructor(log: Log, acceptWebSocket: AcceptWebSocket) {
    this.#log = log;
    this.#acceptWebSocket = acceptWebSocket;
  }

  /** Requests with GET are WebSockets. */
  add(method: Route["method"], path: string, handler: StreamHandler): void {
    this.#routes.push({ method, pattern: path.split("/"), handler });
  }

  /** Hands over connections of `POST path` whose clients ask for `protocol`. */
  addProtocol(path: string, protocol: string, handler: ConnectionHandler): void {
    this.#protocols.set(`${path} ${protocol}`, handler);
  }

  /** Takes what `server` hands out; `usual` answers requests that ask for an upgrade which nobody here needs. */
  serve(server: Server, usual: UsualAnswer, before: BeforeUpgrade): void {
    server.on("upgrade", (request: IncomingMessage, socket: Duplex, head: Buffer) => {
      this.#open.add(socket);
      socket.on("close", () => this.#open.delete(socket));
      // A client that goes is seen by whoever reads or writes.
      socket.on("error", () => {});
      if (head.byteLength > 0) socket.unshift(head);
      returnBodyToSocket(request, socket, () =>
        before(request, socket, () => this.#route(request, socket, usual)),
      );
    });
  }

  #route(request: IncomingMessage, socket: Duplex, usual: UsualAnswer): void {
    const plain = withoutVersion(request.url ?? "/").split("?")[0] ?? "";
    const protocol = String(request.headers.upgrade).toLowerCase();
    const take = this.#protocols.get(`${plain} ${protocol}`);
    if (take !== undefined && request.method === "POST") {
      const answer = `101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${protocol}`;
      socket.write(`HTTP/1.1 ${answer}\r\n\r\n`);
      take(socket, request.headers);
      return;
    }
    const path = plain.split("/");
    for (const route of this.#routes) {
      const parts = route.method === request.method ? match(route.pattern, path) : null;
      if (parts !== null) {
        void this.#take(route.handler, parts, request, socket);
        return;
      }
    }
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    response.assignSocket(socket as Parameters<ServerResponse["assignSocket"]>[0]);
    response.on("finish", () => socket.end());
    usual(request, response);
  }

  /** Cuts all of them. */
  close(): void {
    for (const socket of this.#open) socket.destroy();
  }

  async #take(
    handler: StreamHandler,
    parts: ReadonlyMap<string, string>,
    request: IncomingMessage,
    socket: Duplex,
  ): Promise<void> {
    let answered = false;
    const answer = (head: string, body = "") => {
      answered = true;
      socket.write(`HTTP/1.1 ${head}\r\n\r\n${body}`);
    };
    const url = request.url ?? "/";
    try {
      // Read whoever asks for it: what is left of it would be the program's first input.
      const body = await bodyOf(request, socket);
      await handler({
        part: (name) => parts.get(name) ?? "",
        query: parseQuery(url),
        version: versionOf(url),
        json: () => readJsonBody(request.headers, body),
        open: (contentType) => {
          if (request.method === "GET") {
            answered = true;
            const stream = this.#acceptWebSocket(request, socket);
            // A client that goes is seen by whoever reads or writes.
            stream.on("error", () => {});
            return { input: stream, output: stream };
          }
          const head = `101 UPGRADED\r\nContent-Type: ${contentType}\r\nConnection: Upgrade\r\nUpgrade: tcp`;
          const isHeld = losesEarlyOutput(request.headers["user-agent"]);
          answer(isHeld ? filledHead(head) : head);
          return { input: socket, output: isHeld ? heldOutput(socket) : socket };
        },
        empty(status) {
          answer(`${status} \r\nContent-Length: 0\r\nConnection: close`);
          socket.end();
        },
      });
    } catch (error) {
      const known = error instanceof ShoalError;
      if (!known) this.#log.error({ error, url }, "a request met a bug");
      // A refused handshake has its answer, which still has to leave.
      if (answered) return void (socket.writableEnded || socket.destroy());
      const body = `${JSON.stringify({ message: clientMessage(error) })}\n`;
      const length = Buffer.byteLength(body);
      answer(
        `${known ? statusOf(error.code) : 500} \r\nContent-Type: application/json\r\nContent-Length: ${length}\r\nConnection: close`,
        body,
      );
      socket.end();
    }
  }
}

function match(
  pattern: readonly string[],
  path: readonly string[],
): ReadonlyMap<string, string> | null {
  if (pattern.length !== path.length) return null;
  const parts = new Map<string, string>();
  for (const [index, wanted] of pattern.entries()) {
    const found = path[index] ?? "";
    if (wanted.startsWith(":")) parts.set(wanted.slice(1), decoded(found));
    else if (wanted !== found) return null;
  }
  return parts;
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    // No name has such a part: nothing will be found by it.
    return text;
  }
}

/**
 * Node 26 delivers the body of an upgrade request on the request, and earlier versions leave it
 * in the socket. This puts it back, so that handlers and forwarding find it in one place.
 */
function returnBodyToSocket(request: IncomingMessage, socket: Duplex, done: () => void): void {
  if (!(Number(request.headers["content-length"]) > 0)) {
    done();
    return;
  }
  const chunks: Buffer[] = [];
  let bytes = 0;
  const take = (chunk: Buffer): void => {
    chunks.push(chunk);
    bytes += chunk.byteLength;
    // This much is enough for the handler to refuse the body.
    if (bytes > jsonBodyBytesMax) finish();
  };
  const finish = (): void => {
    request.off("data", take).off("end", finish);
    if (bytes > 0) socket.unshift(Buffer.concat(chunks));
    done();
  };
  // A client that disconnects also closes the socket, which ends the request.
  request.on("error", () => {});
  request.on("data", take).on("end", finish);
}

/** The body of an upgraded request, which stands before the stream's first byte. */
async function bodyOf(request: IncomingMessage, socket: Duplex): Promise<readonly Uint8Array[]> {
  const length = Number(request.headers["content-length"] ?? 0);
  // One byte more than may be read tells that it is too long.
  const wanted = Math.min(length, jsonBodyBytesMax + 1);
  while (wanted > 0) {
    const bytes = socket.read(wanted) as Buffer | null;
    if (bytes !== null) return [bytes];
    if (socket.destroyed || socket.readableEnded) break;
    await new Promise<void>((resolve) => {
      const done = () => {
        socket.off("readable", done).off("end", done).off("close", done);
        resolve();
      };
      socket.on("readable", done).on("end", done).on("close", done);
    });
  }
  return [];
}
