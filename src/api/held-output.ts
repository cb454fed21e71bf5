/**
 * Workarounds for clients that lose stream output if it arrives together with the HTTP response
 * headers.
 */
import { type Duplex, PassThrough, type Writable } from "node:stream";
import { firstOutputMs } from "./limits.ts";

/**
 * Returns true for the Docker SDK for Python. It reads the response headers through a buffer and
 * then discards the buffer, including any output in it.
 */
export function losesEarlyOutput(userAgent: string | undefined): boolean {
  return /docker-(?:sdk-python|py)\//.test(userAgent ?? "");
}

/** The size of the Python SDK's read buffer (io.DEFAULT_BUFFER_SIZE). */
const bufferBytes = 8_192;

/**
 * Pads the response headers to fill the client's buffer exactly, so that no output can end up in
 * it, no matter how late the client reads.
 */
export function padResponseHead(head: string): string {
  const overhead = "HTTP/1.1 \r\nX-Filling: \r\n\r\n";
  return `${head}\r\nX-Filling: ${"-".repeat(bufferBytes - head.length - overhead.length)}`;
}

/**
 * Returns a stream that accepts output immediately, but forwards it to `socket` only after the
 * client has had time to read the response headers.
 */
export function delayOutput(socket: Duplex): Writable {
  const buffer = new PassThrough();
  socket.once("close", () => buffer.destroy());
  setTimeout(() => buffer.pipe(socket), firstOutputMs);
  return buffer;
}
