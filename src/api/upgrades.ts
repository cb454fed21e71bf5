/**
 * Handles requests whose connection becomes a stream, which Docker calls hijacking. A client that
 * sends `Upgrade: tcp` receives status 101, followed by raw bytes in both directions.
 */

import type { IncomingMessage } from "node:http";
import type { Duplex, Readable, Writable } from "node:stream";
import { httpStatusForCode, ShoalError } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import type { Log } from "../lib/log.ts";
import { delayOutput, losesEarlyOutput, padResponseHead } from "./held-output.ts";
import { jsonBodyBytesMax } from "./limits.ts";
import { parseQuery, type Query, readJsonBody } from "./request.ts";
import { versionOf } from "./version.ts";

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

/** Takes over the connection of an upgrade request. Returns false to handle it as plain HTTP instead. */
export type UpgradeHandler = (
  request: IncomingMessage,
  socket: Duplex,
  params: Readonly<Record<string, string | undefined>>,
) => boolean;

export interface UpgradeOptions {
  readonly log: Log;
  readonly acceptWebSocket: AcceptWebSocket;
}

/** Runs `handler` on the upgraded connection. A GET request becomes a WebSocket. Never rejects. */
export async function serveUpgrade(
  { log, acceptWebSocket }: UpgradeOptions,
  handler: StreamHandler,
  request: IncomingMessage,
  socket: Duplex,
  params: Parameters<UpgradeHandler>[2],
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
      part: (name) => params[name] ?? "",
      query: parseQuery(url),
      version: versionOf(url),
      json: () => readJsonBody(request.headers, body),
      open: (contentType) => {
        if (request.method === "GET") {
          answered = true;
          const stream = acceptWebSocket(request, socket);
          // A client that goes is seen by whoever reads or writes.
          stream.on("error", () => {});
          return { input: stream, output: stream };
        }
        const head = `101 UPGRADED\r\nContent-Type: ${contentType}\r\nConnection: Upgrade\r\nUpgrade: tcp`;
        const isHeld = losesEarlyOutput(request.headers["user-agent"]);
        answer(isHeld ? padResponseHead(head) : head);
        return { input: socket, output: isHeld ? delayOutput(socket) : socket };
      },
      empty(status) {
        answer(`${status} \r\nContent-Length: 0\r\nConnection: close`);
        socket.end();
      },
    });
  } catch (error) {
    const known = error instanceof ShoalError;
    if (!known) log.error({ error, url }, "an API request failed unexpectedly");
    // A refused handshake has its answer, which still has to leave.
    if (answered) return void (socket.writableEnded || socket.destroy());
    const body = `${JSON.stringify({ message: clientMessage(error) })}\n`;
    const length = Buffer.byteLength(body);
    answer(
      `${known ? httpStatusForCode(error.code) : 500} \r\nContent-Type: application/json\r\nContent-Length: ${length}\r\nConnection: close`,
      body,
    );
    socket.end();
  }
}

/**
 * Node 26 delivers the body of an upgrade request on the request, and earlier versions leave it
 * in the socket. This puts it back, so that handlers and forwarding find it in one place.
 */
export function returnBodyToSocket(
  request: IncomingMessage,
  socket: Duplex,
  done: () => void,
): void {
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
