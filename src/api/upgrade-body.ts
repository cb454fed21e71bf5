/** Handles the body of a request that takes over its connection, which precedes the stream. */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { describeBody } from "./api-request.ts";
import { headersTimeoutMs, jsonBodyBytesMax } from "./limits.ts";

const emptyChunkedBody = Buffer.from("0\r\n\r\n");
/** The maximum number of chunks in a JSON body, each of which is decoded separately. */
const chunksMax = 1_000;

/**
 * Leaves a JSON body at the front of the socket, with its size in Content-Length, so that handlers
 * and the proxy always read it in one way. Then calls `done`, unless the body is unusable.
 */
export function returnBodyToSocket(
  request: IncomingMessage,
  socket: Duplex,
  done: () => void,
): void {
  const isChunked = "transfer-encoding" in request.headers;
  // Client libraries announce chunks and then send a raw stream, so only JSON can be waited for.
  if (!isChunked || describeBody(request) !== "json") {
    done();
    return;
  }
  const deadline = setTimeout(() => socket.destroy(), headersTimeoutMs);
  socket.once("close", () => clearTimeout(deadline));
  readChunks(socket).then(
    (body) => {
      setContentLength(request, body.byteLength);
      if (body.byteLength > 0) socket.unshift(body);
      clearTimeout(deadline);
      done();
    },
    () => socket.end("HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n").resume(),
  );
}

/** Reads the body that `returnBodyToSocket` left on the socket. */
export async function readBody(
  request: IncomingMessage,
  socket: Duplex,
): Promise<readonly Uint8Array[]> {
  // Read one byte beyond the limit, so that an oversized body is detected.
  const length = Math.min(Number(request.headers["content-length"] ?? 0), jsonBodyBytesMax + 1);
  const bytes = length > 0 ? await read(socket, length) : null;
  return bytes === null ? [] : [bytes];
}

/**
 * Drops the end of an empty chunked body, which would otherwise be the first bytes of the stream.
 * It waits for the client's first bytes, because a client may never send that end.
 */
export async function skipEmptyBody(request: IncomingMessage, socket: Duplex): Promise<void> {
  if (!("transfer-encoding" in request.headers)) return;
  const { byteLength } = emptyChunkedBody;
  let start = Buffer.alloc(0);
  const matches = (length: number) =>
    start.subarray(0, length).equals(emptyChunkedBody.subarray(0, length));
  while (start.byteLength < byteLength && matches(start.byteLength)) {
    const bytes = await read(socket);
    if (bytes === null) return;
    start = Buffer.concat([start, bytes]);
  }
  const rest = matches(byteLength) ? start.subarray(byteLength) : start;
  if (rest.byteLength > 0) socket.unshift(rest);
}

/** Waits for `length` bytes, or for any. At the end of the stream it returns fewer, or null. */
export async function read(
  stream: Duplex | IncomingMessage,
  length?: number,
): Promise<Buffer | null> {
  for (;;) {
    const bytes = stream.read(length) as Buffer | null;
    if (bytes !== null || stream.destroyed || stream.readableEnded) return bytes;
    await new Promise<void>((resolve) => {
      const done = () => {
        stream.off("readable", done).off("end", done).off("close", done);
        resolve();
      };
      stream.on("readable", done).on("end", done).on("close", done);
    });
  }
}

/** Decodes a chunked body without extensions or trailers. Rejects if it is malformed or too large. */
async function readChunks(socket: Duplex): Promise<Buffer<ArrayBuffer>> {
  const chunks: Buffer[] = [];
  for (let bytes = 0; chunks.length < chunksMax;) {
    let line = "";
    while (/^[0-9a-f]{0,8}\r?$/i.test(line)) line += (await read(socket, 1)) ?? "EOF";
    const size = Number.parseInt(line, 16);
    bytes += size;
    if (!line.endsWith("\r\n") || !(bytes <= jsonBodyBytesMax)) break;
    const chunk = await read(socket, size + 2);
    if (chunk?.subarray(size).toString() !== "\r\n") break;
    if (size === 0) return Buffer.concat(chunks);
    chunks.push(chunk.subarray(0, size));
  }
  throw new Error("the chunked body is malformed or too large");
}

function setContentLength(request: IncomingMessage, bytes: number): void {
  const { headers, rawHeaders } = request;
  delete headers["transfer-encoding"];
  headers["content-length"] = String(bytes);
  const isFraming = (index: number): boolean =>
    /^(transfer-encoding|content-length)$/i.test(rawHeaders[index - (index % 2)] ?? "");
  const others = rawHeaders.filter((_, index) => !isFraming(index));
  request.rawHeaders = [...others, "Content-Length", String(bytes)];
}
