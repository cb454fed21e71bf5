/**
 * Handles requests whose connection becomes a stream, which Docker calls hijacking. A client that
 * sends `Upgrade: tcp` receives status 101, followed by raw bytes in both directions.
 */

import type { IncomingMessage } from "node:http";
import type { Duplex, Readable, Writable } from "node:stream";
import type { Backend } from "../backend/backend.ts";
import { httpStatusForCode, ShoalError } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import type { Log } from "../lib/log.ts";
import { delayOutput, losesEarlyOutput, padResponseHead } from "./held-output.ts";
import { jsonBodyBytesMax } from "./limits.ts";
import { parseQuery, type Query, readJsonBody } from "./request.ts";
import { parseApiVersion } from "./version.ts";

/** The input and output streams of a client. */
export interface ClientStream {
  /** Null if the client sends no input. */
  readonly input: Readable | null;
  readonly output: Writable;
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
}

/** Runs `handler` on the upgraded connection. A GET request becomes a WebSocket. Never rejects. */
export async function serveUpgrade(
  { backend, log, acceptWebSocket }: UpgradeOptions,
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
        const head = `101 UPGRADED\r\nContent-Type: ${contentType}\r\nConnection: Upgrade\r\nUpgrade: tcp`;
        const needsDelay = losesEarlyOutput(request.headers["user-agent"]);
        respond(needsDelay ? padResponseHead(head) : head);
        return { input: socket, output: needsDelay ? delayOutput(socket) : socket };
      },
      sendEmpty(status) {
        respond(`${status} \r\nContent-Length: 0\r\nConnection: close`);
        socket.end();
      },
    });
  } catch (error) {
    const isExpected = error instanceof ShoalError;
    if (!isExpected) log.error({ error, url }, "an API request failed unexpectedly");
    // After a rejected handshake, leave the socket open so that the error response is flushed.
    if (hasResponded) return void (socket.writableEnded || socket.destroy());
    const body = `${JSON.stringify({ message: clientMessage(error) })}\n`;
    const length = Buffer.byteLength(body);
    respond(
      `${isExpected ? httpStatusForCode(error.code) : 500} \r\nContent-Type: application/json\r\nContent-Length: ${length}\r\nConnection: close`,
      body,
    );
    socket.end();
  }
}

/**
 * Node 26 delivers the body of an upgrade request on the request, and earlier versions leave it in
 * the socket. This function moves it back to the socket, so that handlers and the proxy always read
 * it from there.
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
  const onData = (chunk: Buffer): void => {
    chunks.push(chunk);
    bytes += chunk.byteLength;
    // Stop here, because the handler will reject a body of this size.
    if (bytes > jsonBodyBytesMax) finish();
  };
  const finish = (): void => {
    request.off("data", onData).off("end", finish);
    if (bytes > 0) socket.unshift(Buffer.concat(chunks));
    done();
  };
  // A client that disconnects also closes the socket, which ends the request.
  request.on("error", () => {});
  request.on("data", onData).on("end", finish);
}

/** Reads the body of an upgrade request, which precedes the stream data on the socket. */
async function readBody(request: IncomingMessage, socket: Duplex): Promise<readonly Uint8Array[]> {
  const length = Number(request.headers["content-length"] ?? 0);
  // Read one byte beyond the limit, so that an oversized body is detected.
  const bytesToRead = Math.min(length, jsonBodyBytesMax + 1);
  while (bytesToRead > 0) {
    const bytes = socket.read(bytesToRead) as Buffer | null;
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
