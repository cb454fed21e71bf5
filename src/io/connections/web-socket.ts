/** Accepts a WebSocket whose upgrade request another HTTP server has already read. */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { createWebSocketStream, WebSocketServer } from "ws";
import { failure } from "../../lib/errors.ts";

/** The maximum size of a client message, which holds typed or pasted input. */
const messageBytesMax: number = 16 * 1024 * 1024;

const server = new WebSocketServer({ noServer: true, maxPayload: messageBytesMax });

/**
 * Completes the handshake and returns a stream of the message bytes. If the request is not a valid
 * WebSocket handshake, rejects it and throws "invalid".
 */
export function acceptWebSocket(request: IncomingMessage, socket: Duplex): Duplex {
  let stream: Duplex | null = null;
  server.handleUpgrade(request, socket, Buffer.alloc(0), (peer) => {
    stream = createWebSocketStream(peer);
  });
  if (stream === null) throw failure("invalid", "accepting a WebSocket: the handshake is invalid");
  return stream;
}
