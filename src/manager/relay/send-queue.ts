/**
 * The frames that are waiting for a relay connection's send window. Each stream has a queue, and
 * the queues are served round-robin.
 */
import type { RelayFrame } from "../../wire/relay.ts";
import { frameOverheadBytes } from "./limits.ts";

/** Returns the size of a frame as counted by the window and the queue limit. */
export function frameSize(frame: RelayFrame): number {
  return frameOverheadBytes + (frame.kind === "data" ? frame.bytes.byteLength : 0);
}

export class SendQueue {
  /** The non-empty queues, in the order in which they are served. */
  readonly #streams = new Map<number, { readonly frames: RelayFrame[]; bytes: number }>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  push(frame: RelayFrame): void {
    const queue = this.#streams.get(frame.stream) ?? { frames: [], bytes: 0 };
    this.#streams.set(frame.stream, queue);
    queue.frames.push(frame);
    queue.bytes += frameSize(frame);
    this.#bytes += frameSize(frame);
  }

  /** Removes frames round-robin until their total size reaches `bytes` or none is left. */
  take(bytes: number): RelayFrame[] {
    const frames: RelayFrame[] = [];
    const targetBytes = this.#bytes - bytes;
    // Reinserting a stream moves it to the end of the map, where this loop visits it again.
    for (const [stream, queue] of this.#streams) {
      if (this.#bytes <= targetBytes) break;
      const frame = queue.frames.shift();
      this.#streams.delete(stream);
      if (frame === undefined) continue;
      frames.push(frame);
      queue.bytes -= frameSize(frame);
      this.#bytes -= frameSize(frame);
      if (queue.frames.length > 0) this.#streams.set(stream, queue);
    }
    return frames;
  }

  /** Returns the stream with the most queued bytes, or null if all queues are empty. */
  longestStream(): number | null {
    let longestStream: number | null = null;
    let maxBytes = 0;
    for (const [stream, { bytes }] of this.#streams) {
      if (bytes > maxBytes) [longestStream, maxBytes] = [stream, bytes];
    }
    return longestStream;
  }

  drop(stream: number): void {
    this.#bytes -= this.#streams.get(stream)?.bytes ?? 0;
    this.#streams.delete(stream);
  }
}
