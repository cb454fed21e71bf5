/** The frames that wait for a relay connection's send window: one queue for each stream, served in turn. */
import type { RelayFrame } from "../../wire/relay.ts";
import { frameOverheadBytes } from "./limits.ts";

/** Size of a frame for the window and for the queue's limit. */
export function sizeOf(frame: RelayFrame): number {
  return frameOverheadBytes + (frame.kind === "data" ? frame.bytes.byteLength : 0);
}

export class SendQueue {
  /** In the order in which the streams are served. No queue is empty. */
  readonly #streams = new Map<number, { readonly frames: RelayFrame[]; bytes: number }>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  push(frame: RelayFrame): void {
    const queue = this.#streams.get(frame.stream) ?? { frames: [], bytes: 0 };
    this.#streams.set(frame.stream, queue);
    queue.frames.push(frame);
    queue.bytes += sizeOf(frame);
    this.#bytes += sizeOf(frame);
  }

  /** Removes frames, one from each stream in turn, until they have `bytes` or none is left. */
  take(bytes: number): RelayFrame[] {
    const frames: RelayFrame[] = [];
    const until = this.#bytes - bytes;
    // A stream that is set again moves to the end of the map, where this loop meets it again.
    for (const [stream, queue] of this.#streams) {
      if (this.#bytes <= until) break;
      const frame = queue.frames.shift();
      this.#streams.delete(stream);
      if (frame === undefined) continue;
      frames.push(frame);
      queue.bytes -= sizeOf(frame);
      this.#bytes -= sizeOf(frame);
      if (queue.frames.length > 0) this.#streams.set(stream, queue);
    }
    return frames;
  }

  /** The stream with the most bytes waiting; null if nothing waits. */
  longest(): number | null {
    let found: number | null = null;
    let most = 0;
    for (const [stream, { bytes }] of this.#streams) {
      if (bytes > most) [found, most] = [stream, bytes];
    }
    return found;
  }

  drop(stream: number): void {
    this.#bytes -= this.#streams.get(stream)?.bytes ?? 0;
    this.#streams.delete(stream);
  }
}
