/**
 * Lets a server accept lines that end without a carriage return, as scripts send them with `nc -U`
 * and as Go accepts them. A lenient parser allows request smuggling behind a proxy, so this applies
 * only to Unix sockets.
 */
import type { Server } from "node:http";
import type { Socket } from "node:net";
import { headerBytesMax, headersTimeoutMs } from "./limits.ts";

const lineFeed = 0x0a;
const carriageReturn = 0x0d;

/** Call it before the server listens, and before it has other listeners for connections. */
export function acceptBareLineFeeds(server: Server): void {
  const startHttp = server.listeners("connection") as ((socket: Socket) => void)[];
  let isUnixSocket = false;
  server.once("listening", () => {
    // The kind of an inherited socket is known only now.
    const address = server.address();
    isUnixSocket = typeof address !== "object" || address === null;
    Object.assign(server, { insecureHTTPParser: isUnixSocket });
  });
  // The HTTP server does not know these connections yet.
  const waiting = new Set<Socket>();
  const closeHttpConnections = server.closeAllConnections.bind(server);
  server.closeAllConnections = () => {
    for (const socket of waiting) socket.destroy();
    closeHttpConnections();
  };
  server.removeAllListeners("connection");
  server.on("connection", (socket: Socket) => {
    const start = () => {
      waiting.delete(socket);
      for (const listener of startHttp) listener.call(server, socket);
    };
    if (!isUnixSocket) return start();
    waiting.add(socket.once("close", () => waiting.delete(socket)));
    completeFirstLine(socket, start);
  });
}

/**
 * Adds a missing carriage return to the request line. Without it, even the lenient parser consumes
 * the empty line after `GET /_ping HTTP/1.0`, and waits for another one.
 */
function completeFirstLine(socket: Socket, onComplete: () => void): void {
  const chunks: Buffer[] = [];
  let length = 0;
  const drop = () => socket.destroy();
  const deadline = setTimeout(drop, headersTimeoutMs).unref();
  const receive = (chunk: Buffer) => {
    chunks.push(chunk);
    length += chunk.length;
    if (!chunk.includes(lineFeed) && length <= headerBytesMax) return;
    clearTimeout(deadline);
    socket.pause().off("data", receive).off("end", drop).off("error", drop);
    socket.unshift(withCarriageReturn(Buffer.concat(chunks)));
    onComplete();
    socket.resume();
  };
  socket.once("close", () => clearTimeout(deadline));
  socket.on("data", receive).on("end", drop).on("error", drop);
}

function withCarriageReturn(bytes: Buffer): Buffer {
  const end = bytes.indexOf(lineFeed);
  if (end === -1 || bytes[end - 1] === carriageReturn) return bytes;
  return Buffer.concat([bytes.subarray(0, end), Buffer.of(carriageReturn), bytes.subarray(end)]);
}
