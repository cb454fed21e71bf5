/**
 * Handles requests whose connection becomes a stream, which Docker calls hijacking. A client that
 * sends `Upgrade: tcp` receives status 101, and any other client 200, followed by raw bytes in both
 * directions.
 */

import type { IncomingMessage } from "node:http";
import { type Duplex, PassThrough, type Readable, type Writable } from "node:stream";
import type { Backend } from "../backend/backend.ts";
import type { OffloadCopy } from "../backend/containers.ts";
import { httpStatusForCode, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { toErrorBody } from "./error-body.ts";
import { delayOutput, losesEarlyOutput, padResponseHead } from "./held-output.ts";
import { parseQuery, type Query, readJsonBody } from "./request.ts";
import { serverHeaders } from "./server-headers.ts";
import { readBody, skipEmptyBody } from "./upgrade-body.ts";
import { parseApiVersion } from "./version.ts";

/** As in dockerd, the type is the same whether or not the output is framed. */
export const plainStreamHead = "200 OK\r\nContent-Type: application/vnd.docker.raw-stream";

const finalHeaders = Object.entries({ ...serverHeaders, Connection: "close" })
  .map(([name, value]) => `${name}: ${value}`)
  .join("\r\n");

/** The input and output streams of a client. */
export interface ClientStream {
  /** Null if the client sends no input. */
  readonly input: Readable | null;
  readonly output: Writable;
  readonly offloadCopy?: OffloadCopy | undefined;
}
export interface StreamRequest {
  /** The backend as the caller sees it. */
  readonly backend: Backend;
  pathParameter(name: string): string;
  readonly query: Query;
  /** The API version of the request. */
  readonly version: string;
  json(): Promise<unknown>;
  /** Sends the response headers. The connection then carries the stream. */
  open(contentType: string): ClientStream;
  /** Sends a response without a body. */
  sendEmpty(status: number): void;
}
/** An error that is thrown before `open` is sent as a regular error response. */
export type StreamHandler = (request: StreamRequest) => Promise<void>;

/**
 * Completes a WebSocket handshake and returns a stream of the message payloads. For an invalid
 * handshake, it sends an error response and throws.
 */
export type AcceptWebSocket = (request: IncomingMessage, socket: Duplex) => Duplex;

/** Takes over the connection of an upgrade request. Returns false to handle it as plain HTTP instead. */
export type UpgradeHandler = (
  request: IncomingMessage,
  socket: Duplex,
  params: Readonly<Record<string, string | undefined>>,
) => boolean;

export interface UpgradeOptions {
  readonly backend: Backend;
  readonly log: Log;
  readonly acceptWebSocket: AcceptWebSocket;
  readonly offloadCopy?: OffloadCopy | undefined;
}

/** Runs `handler` on the upgraded connection. A GET request becomes a WebSocket. Never rejects. */
export async function serveUpgrade(
  { backend, log, acceptWebSocket, offloadCopy }: UpgradeOptions,
  handler: StreamHandler,
  request: IncomingMessage,
  socket: Duplex,
  params: Parameters<UpgradeHandler>[2],
): Promise<void> {
  let hasResponded = false;
  const respond = (head: string, body = "") => {
    hasResponded = true;
    socket.write(`HTTP/1.1 ${head}\r\n\r\n${body}`);
  };
  const url = request.url ?? "/";
  try {
    // Always consume the body, because any unread bytes would become the process's first input.
    const body = await readBody(request, socket);
    await handler({
      backend,
      pathParameter: (name) => params[name] ?? "",
      query: parseQuery(url),
      version: parseApiVersion(url),
      json: () => readJsonBody(request.headers, body),
      open: (contentType) => {
        if (request.method === "GET") {
          hasResponded = true;
          const stream = acceptWebSocket(request, socket);
          // The code that reads or writes the stream detects a disconnect.
          stream.on("error", () => {});
          return { input: stream, output: stream };
        }
        const head =
          "upgrade" in request.headers
            ? `101 UPGRADED\r\nContent-Type: ${contentType}\r\nConnection: Upgrade\r\nUpgrade: tcp`
            : plainStreamHead;
        const needsDelay = losesEarlyOutput(request.headers["user-agent"]);
        respond(needsDelay ? padResponseHead(head) : head);
        return {
          input: openInput(request, socket),
          output: needsDelay ? delayOutput(socket) : socket,
          offloadCopy,
        };
      },
      sendEmpty(status) {
        respond(`${status} \r\nContent-Length: 0\r\n${finalHeaders}`);
        socket.resume().end();
      },
    });
  } catch (error) {
    const isExpected = error instanceof ShoalError;
    if (!isExpected) log.error({ error, url }, "an API request failed unexpectedly");
    // After a rejected handshake, leave the socket open so that the error response is flushed.
    if (hasResponded) return void (socket.writableEnded || socket.destroy());
    const body = `${JSON.stringify(toErrorBody(error))}\n`;
    const length = Buffer.byteLength(body);
    respond(
      `${isExpected ? httpStatusForCode(error.code) : 500} \r\nContent-Type: application/json\r\nContent-Length: ${length}\r\n${finalHeaders}`,
      body,
    );
    socket.resume().end();
  }
}

function openInput(request: IncomingMessage, socket: Duplex): Readable {
  if (!("transfer-encoding" in request.headers)) return socket;
  const input = new PassThrough();
  void skipEmptyBody(request, socket).then(() => socket.pipe(input));
  return input;
}
