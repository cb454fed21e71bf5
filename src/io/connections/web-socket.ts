/** The server's half of a WebSocket whose request another HTTP server has read. */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { createWebSocketStream, WebSocketServer } from "ws";
import { failure } from "../../lib/errors.ts";

/** The longest message of a client, in bytes: what somebody types or pastes. */
const messageBytesMax: number = 16 * 1024 * 1024;

const server = new WebSocketServer({ noServer: true, maxPayload: messageBytesMax });

/** Answers the handshake; the stream carries the bytes of the messages. Throws invalid once it has refused a request that is none. */
export function acceptWebSocket(request: IncomingMessage, socket: Duplex): Duplex {
  let stream: Duplex | null = null;
  server.handleUpgrade(request, socket, Buffer.alloc(0), (peer) => {
    stream = createWebSocketStream(peer);
  });
  if (stream === null) throw failure("invalid", "answering a WebSocket: its handshake is wrong");
  return stream;
}
