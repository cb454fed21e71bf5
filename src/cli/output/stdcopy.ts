/**
 * Parses Docker's multiplexed log streams. Each frame has a stream type, three zero bytes, a
 * big-endian length and a payload.
 */
import { failure } from "../../lib/errors.ts";

/** The maximum frame size. A larger length indicates that the stream is not multiplexed. */
const frameBytesMax = 64 * 1024 * 1024;

export interface Frame {
  readonly stream: "stdout" | "stderr";
  readonly payload: Buffer;
}

/**
 * Yields frames as they arrive. Throws `internal` if the stream ends in the middle of a frame or
 * contains an error frame.
 */
export async function* readFrames(source: AsyncIterable<Buffer>): AsyncGenerator<Frame> {
  let buffered: Buffer = Buffer.alloc(0);
  for await (const chunk of source) {
    buffered = buffered.length === 0 ? chunk : Buffer.concat([buffered, chunk]);
    while (buffered.length >= 8) {
      const kind = buffered[0] ?? 0;
      const length = buffered.readUInt32BE(4);
      if (kind > 3 || length > frameBytesMax) {
        throw failure(
          "internal",
          `reading logs: invalid frame header (stream type ${kind}); the response is not a multiplexed stream`,
        );
      }
      if (buffered.length < 8 + length) break;
      const payload = buffered.subarray(8, 8 + length);
      buffered = buffered.subarray(8 + length);
      if (kind === 3)
        throw failure("internal", `error from daemon in stream: ${payload.toString("utf8")}`);
      yield { stream: kind === 2 ? "stderr" : "stdout", payload };
    }
  }
  if (buffered.length > 0)
    throw failure("internal", "reading logs: the stream ended inside a frame");
}
