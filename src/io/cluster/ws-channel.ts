/**
 * Implements a Channel over a WebSocket, with one msgpack message per frame and a bounded send
 * buffer. The caller is responsible for detecting an unresponsive peer.
 */
import type { WebSocket } from "ws";
import { errorMessage } from "../../lib/errors.ts";
import type { Channel } from "../../wire/channel.ts";
import { decode, encode } from "../../wire/codec.ts";
import { channelBufferedBytesMax } from "../../wire/limits.ts";

/**
 * Wraps an open WebSocket. Incoming messages are assumed to be of type In, because the peer's
 * certificate has already been verified.
 */
export function createWebSocketChannel<Out, In>(socket: WebSocket): Channel<Out, In> {
  let receive: ((message: In) => void) | null = null;
  let pending: In[] = [];
  let closeReason: string | null = null;
  let onClosed: ((reason: string) => void) | null = null;

  function finish(reason: string): void {
    if (closeReason !== null) return;
    closeReason = reason;
    socket.terminate();
    onClosed?.(reason);
  }

  socket.on("message", (data: Buffer) => {
    let message: In;
    try {
      message = decode(data, "a session message") as In;
    } catch (error) {
      return finish(errorMessage(error));
    }
    if (receive === null) pending.push(message);
    else receive(message);
  });
  socket.on("close", (code, reason) => finish(reason.toString() || `connection closed (${code})`));
  socket.on("error", (error) => finish(errorMessage(error)));

  return {
    send(message) {
      if (closeReason !== null) return;
      if (socket.bufferedAmount > channelBufferedBytesMax) {
        return finish(`the peer is not reading: ${socket.bufferedAmount} bytes are buffered`);
      }
      socket.send(encode(message));
    },
    onMessage(callback) {
      receive = callback;
      const queued = pending;
      pending = [];
      for (const message of queued) callback(message);
    },
    onClose(callback) {
      onClosed = callback;
      if (closeReason !== null) callback(closeReason);
    },
    close(reason) {
      if (closeReason !== null) return;
      closeReason = reason;
      socket.close(1000, reason.slice(0, 120));
      onClosed?.(reason);
    },
  };
}
