/** One end of a relay connection: many sessions over one channel, with a send window, fair queues and keepalives. */
import { after, type Clock, type InstantMs, monotonic } from "../../lib/clock.ts";
import { errorMessage } from "../../lib/errors.ts";
import { TimeoutMultiplier } from "../../lib/timeout-multiplier.ts";
import type { Channel } from "../../wire/channel.ts";
import { decode, encode } from "../../wire/codec.ts";
import { messageBytesMax } from "../../wire/limits.ts";
import type { RelayBatch, RelayedPeer, RelayFrame } from "../../wire/relay.ts";
import { chunkBytesMax, keepaliveMs, queuedBytesMax, windowBytes } from "./limits.ts";
import { SendQueue, sizeOf } from "./send-queue.ts";
import { VirtualChannel } from "./virtual-channel.ts";

export type RelayChannel = Channel<RelayBatch, RelayBatch>;

export interface MultiplexerParts<Out, In> {
  readonly channel: RelayChannel;
  readonly clock: Clock;
  /** How long the other end may be silent while the connection has shown no delays. */
  readonly silenceMs: () => number;
  /** Takes a stream that the other end opened. Absent on the follower's end. */
  readonly onStream?: (stream: Channel<Out, In>, peer: RelayedPeer) => void;
  /** Called when the first batch arrives. */
  readonly onReady?: () => void;
  /** Called once, before the streams are closed. */
  readonly onClose: (reason: string) => void;
}

interface Stream<Out, In> {
  readonly channel: VirtualChannel<Out, In>;
  /** Chunks of a message that is not complete yet. */
  chunks: Uint8Array[];
  chunkBytes: number;
}

export class Multiplexer<Out, In> {
  readonly #parts: MultiplexerParts<Out, In>;
  readonly #clock: Clock;
  readonly #streams = new Map<number, Stream<Out, In>>();
  readonly #queue = new SendQueue();
  readonly #patience = new TimeoutMultiplier();
  #lastStream = 0;
  #sentBytes = 0;
  #confirmedBytes = 0;
  #receivedBytes = 0;
  #acknowledgedBytes = 0;
  #heardAt: InstantMs;
  #pastStallsMs = 0;
  /** Silence is counted in keepalive periods, so that a stall of this process counts as one. */
  #silentPeriods = 0;
  #isReady = false;
  #isClosed = false;
  #cancelFlush: (() => void) | null = null;
  #cancelKeepalive: () => void = () => {};

  constructor(parts: MultiplexerParts<Out, In>) {
    this.#parts = parts;
    this.#clock = monotonic(parts.clock);
    this.#heardAt = this.#clock.now();
  }

  start(): void {
    const { channel } = this.#parts;
    this.#keepAlive();
    channel.onClose((reason) => this.close(reason));
    channel.onMessage((batch) => this.#receive(batch));
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Time since the last batch arrived. */
  get silentMs(): number {
    return this.#clock.now() - this.#heardAt;
  }

  /** Total time for which batches were overdue, including now. */
  get stalledMs(): number {
    return this.#pastStallsMs + Math.max(0, this.silentMs - 2 * keepaliveMs);
  }

  /** The factor that recent delays on this connection call for. */
  get patience(): number {
    return this.#patience.factor;
  }

  /** Opens a stream for a node's session. */
  open(peer: RelayedPeer): Channel<Out, In> {
    const stream = ++this.#lastStream;
    const channel = this.#addStream(stream);
    this.#enqueue({ kind: "open", stream, peer });
    return channel;
  }

  close(reason: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#cancelKeepalive();
    this.#cancelFlush?.();
    this.#parts.channel.close(reason);
    this.#parts.onClose(reason);
    for (const stream of [...this.#streams.keys()]) {
      this.#endStream(stream, `the relay connection closed: ${reason}`);
    }
  }

  #addStream(stream: number): Channel<Out, In> {
    const channel = new VirtualChannel<Out, In>({
      send: (message) => this.#send(stream, message),
      close: (reason) => {
        this.#streams.delete(stream);
        this.#enqueue({ kind: "close", stream, reason });
      },
    });
    this.#streams.set(stream, { channel, chunks: [], chunkBytes: 0 });
    return channel;
  }

  #endStream(stream: number, reason: string): void {
    const found = this.#streams.get(stream);
    this.#streams.delete(stream);
    this.#queue.drop(stream);
    found?.channel.end(reason);
  }

  /** Closes one stream at both ends and discards what it has queued. */
  #abort(stream: number, reason: string): void {
    this.#endStream(stream, reason);
    this.#enqueue({ kind: "close", stream, reason });
  }

  #send(stream: number, message: Out): void {
    if (this.#queue.bytes > queuedBytesMax) {
      const longest = this.#queue.longest() ?? stream;
      this.#abort(longest, `more than ${queuedBytesMax} bytes wait for the relay connection`);
      if (longest === stream) return;
    }
    let whole: Uint8Array;
    try {
      whole = encode(message);
    } catch (error) {
      this.#abort(stream, `encoding a session message: ${errorMessage(error)}`);
      return;
    }
    for (let at = 0; at < whole.byteLength; at += chunkBytesMax) {
      const bytes = whole.subarray(at, at + chunkBytesMax);
      this.#enqueue({ kind: "data", stream, bytes, isLast: at + chunkBytesMax >= whole.length });
    }
  }

  #enqueue(frame: RelayFrame): void {
    if (this.#isClosed) return;
    this.#queue.push(frame);
    this.#scheduleFlush();
  }

  /** Everything that is queued in one turn of the event loop leaves in one batch. */
  #scheduleFlush(): void {
    if (this.#cancelFlush !== null || this.#isClosed) return;
    const canSend = this.#queue.bytes > 0 && this.#roomBytes() > 0;
    const mustAcknowledge = this.#receivedBytes - this.#acknowledgedBytes >= windowBytes / 4;
    if (!canSend && !mustAcknowledge) return;
    this.#cancelFlush = this.#clock.wakeAt(this.#clock.now(), () => {
      this.#cancelFlush = null;
      this.#flush();
    });
  }

  #roomBytes(): number {
    return windowBytes - (this.#sentBytes - this.#confirmedBytes);
  }

  /** Batches stay small, so that on a slow link the other end still receives one often. */
  #flush(): void {
    this.#acknowledgedBytes = this.#receivedBytes;
    do {
      const frames = this.#queue.take(Math.min(this.#roomBytes(), chunkBytesMax));
      for (const frame of frames) this.#sentBytes += sizeOf(frame);
      this.#parts.channel.send({ frames, acknowledgedBytes: this.#acknowledgedBytes });
    } while (this.#queue.bytes > 0 && this.#roomBytes() > 0 && !this.#isClosed);
  }

  #keepAlive(): void {
    const silentMs = this.#silentPeriods++ * keepaliveMs;
    if (silentMs >= this.#parts.silenceMs() * this.patience) {
      this.close(`the other manager was silent for ${silentMs} ms`);
      return;
    }
    const next = after(this.#clock.now(), keepaliveMs);
    this.#cancelKeepalive = this.#clock.wakeAt(next, () => this.#keepAlive());
    this.#flush();
  }

  #receive(batch: RelayBatch): void {
    if (this.#isClosed) return;
    if (!isBatch(batch)) {
      this.close("a relay message is malformed");
      return;
    }
    this.#patience.noteInterval(this.silentMs, keepaliveMs);
    this.#pastStallsMs = this.stalledMs;
    this.#heardAt = this.#clock.now();
    this.#silentPeriods = 0;
    this.#confirmedBytes = batch.acknowledgedBytes;
    if (!this.#isReady) {
      this.#isReady = true;
      this.#parts.onReady?.();
    }
    for (const frame of batch.frames) {
      if (this.#isClosed) return;
      this.#receivedBytes += sizeOf(frame);
      if (frame.kind === "data") this.#receiveData(frame);
      else if (frame.kind === "close") this.#endStream(frame.stream, frame.reason);
      else if (frame.kind === "open" && !this.#streams.has(frame.stream)) {
        this.#parts.onStream?.(this.#addStream(frame.stream), frame.peer);
      }
    }
    this.#scheduleFlush();
  }

  #receiveData({ stream, bytes, isLast }: Extract<RelayFrame, { readonly kind: "data" }>): void {
    const found = this.#streams.get(stream);
    // This end has closed the stream, and the other end does not know it yet.
    if (found === undefined) return;
    found.chunks.push(bytes);
    found.chunkBytes += bytes.byteLength;
    if (found.chunkBytes > messageBytesMax) {
      this.#abort(stream, `a session message is longer than ${messageBytesMax} bytes`);
      return;
    }
    if (!isLast) return;
    const whole = found.chunks.length === 1 ? bytes : concatenated(found.chunks, found.chunkBytes);
    found.chunks = [];
    found.chunkBytes = 0;
    let message: In;
    try {
      message = decode(whole, "a session message") as In;
    } catch (error) {
      this.#abort(stream, errorMessage(error));
      return;
    }
    found.channel.deliver(message);
  }
}

function concatenated(chunks: readonly Uint8Array[], length: number): Uint8Array {
  const whole = new Uint8Array(length);
  let at = 0;
  for (const chunk of chunks) {
    whole.set(chunk, at);
    at += chunk.byteLength;
  }
  return whole;
}

/** Batches are decoded without a schema, and a malformed one must not crash a manager. */
function isBatch(batch: RelayBatch | null): boolean {
  if (!Array.isArray(batch?.frames) || !Number.isSafeInteger(batch.acknowledgedBytes)) return false;
  return batch.frames.every((frame: RelayFrame | null) => {
    if (!Number.isSafeInteger(frame?.stream)) return false;
    if (frame?.kind === "data") return frame.bytes instanceof Uint8Array;
    if (frame?.kind === "close") return typeof frame.reason === "string";
    if (frame?.kind !== "open") return true;
    const { nodeId, role, address } = frame.peer ?? {};
    const isRole = role === "worker" || role === "manager";
    return isRole && typeof nodeId === "string" && typeof address === "string";
  });
}
