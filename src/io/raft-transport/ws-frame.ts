/**
 * Builds short WebSocket frames as one buffer for one write. For a short message, the overhead in
 * ws (options, a separate header and two corked writes) costs as much as the rest of sending it.
 */
import type { WebSocket } from "ws";
import { assert } from "../../lib/assert.ts";

/**
 * The largest message that is copied into a frame. The header format used here allows up to 65,535
 * bytes.
 */
export const wholeFrameBytesMax: number = 16 * 1024;
/** The first byte of a final binary frame (RFC 6455, 5.2). */
const finalBinaryFrameByte = 0x82;
const lengthIn16Bits = 126;
const maskedFlag = 0x80;
const maskBytes = 4;

/**
 * Builds the frame for a message of at most `wholeFrameBytesMax` bytes. A client's frame is marked
 * as masked, with a mask of zeros.
 */
export function buildFrame(message: Uint8Array, fromClient: boolean): Buffer {
  const bytes = message.byteLength;
  assert(bytes <= wholeFrameBytesMax, "the message is short enough to be copied into one frame");
  const isShort = bytes < lengthIn16Bits;
  const lengthEnd = isShort ? 2 : 4;
  const start = fromClient ? lengthEnd + maskBytes : lengthEnd;
  const frame = Buffer.allocUnsafe(start + bytes);
  frame[0] = finalBinaryFrameByte;
  frame[1] = (isShort ? bytes : lengthIn16Bits) | (fromClient ? maskedFlag : 0);
  if (!isShort) frame.writeUInt16BE(bytes, 2);
  frame.fill(0, lengthEnd, start);
  frame.set(message, start);
  return frame;
}

/**
 * The parts of a WebSocket's underlying socket that are used here. The ws library does not expose
 * that socket publicly, so `getUnderlyingSocket` returns null if it has an unexpected shape.
 */
interface UnderlyingSocket {
  readonly bytesRead: number;
  write(bytes: Uint8Array, written: () => void): boolean;
}
export function getUnderlyingSocket(socket: WebSocket): UnderlyingSocket | null {
  const { _socket: inner } = socket as unknown as {
    readonly _socket?: Partial<UnderlyingSocket> | null;
  };
  const hasExpectedShape =
    typeof inner?.write === "function" && typeof inner.bytesRead === "number";
  return hasExpectedShape ? (inner as UnderlyingSocket) : null;
}
