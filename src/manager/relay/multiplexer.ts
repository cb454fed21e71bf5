/**
 * One end of a relay connection. It carries many sessions over one channel, with a send window,
 * fair queuing and keepalives.
 */
import { type Clock, type InstantMs, monotonic, wakeAligned } from "../../lib/clock.ts";
import { errorMessage } from "../../lib/errors.ts";
import { normalDelayMs, TimeoutMultiplier } from "../../lib/timeout-multiplier.ts";
import type { Channel } from "../../wire/channel.ts";
import { decode, encode } from "../../wire/codec.ts";
import { messageBytesMax } from "../../wire/limits.ts";
import type { RelayBatch, RelayedPeer, RelayFrame } from "../../wire/relay.ts";
import {
  chunkBytesMax,
  keepaliveMs,
  lossyMultiplierMin,
  queuedBytesMax,
  quietKeepaliveMs,
  unusedKeepaliveMs,
  windowBytes,
} from "./limits.ts";
import { frameSize, SendQueue } from "./send-queue.ts";
import { VirtualChannel } from "./virtual-channel.ts";

export type RelayChannel = Channel<RelayBatch, RelayBatch>;

export interface MultiplexerOptions<Out, In> {
  readonly channel: RelayChannel;
  readonly clock: Clock;
  /** Returns how long the other end may be silent, before any extension for observed delays. */
  readonly silenceMs: () => number;
  /** Accepts a stream that the other end opened. Absent on the follower's end. */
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
  readonly #options: MultiplexerOptions<Out, In>;
  readonly #clock: Clock;
  readonly #streams = new Map<number, Stream<Out, In>>();
  readonly #queue = new SendQueue();
  readonly #multiplier = new TimeoutMultiplier();
  #lastStreamId = 0;
  #sentBytes = 0;
  #confirmedBytes = 0;
  #receivedBytes = 0;
  #acknowledgedBytes = 0;
  #lastReceivedAt: InstantMs;
  /** The time of the last batch, or of the last Raft message that counted as a keepalive. */
  #lastContactAt: InstantMs;
  #lastRaftAt = Number.NEGATIVE_INFINITY;
  #peerCountsRaft = false;
  #peerRestsUnused = false;
  #periodsSinceFlush = 0;
  #pastStallsMs = 0;
  /** The `sentAtMs` of the last batch that arrived. */
  #peerSentAtMs: number | undefined;
  #roundTripMs = 0;
  /**
   * Silence is counted in keepalive periods, so that a stall of this process counts as only one
   * period.
   */
  #silentPeriods = 0;
  #isReady = false;
  #isClosed = false;
  #cancelFlush: (() => void) | null = null;
  #cancelKeepalive: () => void = () => {};

  constructor(options: MultiplexerOptions<Out, In>) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
    this.#lastReceivedAt = this.#clock.now();
    this.#lastContactAt = this.#lastReceivedAt;
  }

  start(): void {
    const { channel } = this.#options;
    this.#keepAlive();
    channel.onClose((reason) => this.close(reason));
    channel.onMessage((batch) => this.#receive(batch));
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Time since the last batch arrived, or a Raft message in place of a keepalive. */
  get silentMs(): number {
    return this.#clock.now() - this.#lastContactAt;
  }

  /** The total time for which batches were overdue, including the current silence. */
  get stalledMs(): number {
    return this.#pastStallsMs + Math.max(0, this.silentMs - 2 * keepaliveMs);
  }

  /** The timeout multiplier that results from recent delays on this connection. */
  get timeoutMultiplier(): number {
    return this.#multiplier.factor;
  }

  /** The last round trip to the other end, or 0 if it runs an earlier release. */
  get roundTripMs(): number {
    return this.#roundTripMs;
  }

  /**
   * Records a Raft message from the other manager. It replaces a keepalive only until a batch is
   * overdue, because this connection can stall while Raft's does not.
   */
  noteRaftMessage(): void {
    const now = this.#clock.now();
    this.#lastRaftAt = now;
    if (this.#peerCountsRaft && now - this.#lastReceivedAt <= this.#quietMs()) this.#noteContact();
  }

  /** The longest time between two batches while Raft messages arrive. */
  #quietMs(): number {
    return this.#peerRestsUnused && this.#streams.size === 0 ? unusedKeepaliveMs : quietKeepaliveMs;
  }

  #noteContact(): void {
    this.#multiplier.noteInterval(this.silentMs, keepaliveMs);
    this.#pastStallsMs = this.stalledMs;
    this.#lastContactAt = this.#clock.now();
    this.#silentPeriods = 0;
  }

  /** Opens a stream for a node's session. */
  open(peer: RelayedPeer): Channel<Out, In> {
    const stream = ++this.#lastStreamId;
    const channel = this.#addStream(stream);
    this.#enqueue({ kind: "open", stream, peer });
    return channel;
  }

  close(reason: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#cancelKeepalive();
    this.#cancelFlush?.();
    this.#options.channel.close(reason);
    this.#options.onClose(reason);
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
    const entry = this.#streams.get(stream);
    this.#streams.delete(stream);
    this.#queue.drop(stream);
    entry?.channel.end(reason);
  }

  /** Closes one stream at both ends and discards what it has queued. */
  #abort(stream: number, reason: string): void {
    this.#endStream(stream, reason);
    this.#enqueue({ kind: "close", stream, reason });
  }

  #send(stream: number, message: Out): void {
    if (this.#queue.bytes > queuedBytesMax) {
      const longest = this.#queue.longestStream() ?? stream;
      this.#abort(longest, `more than ${queuedBytesMax} bytes are queued for the relay connection`);
      if (longest === stream) return;
    }
    let encoded: Uint8Array;
    try {
      encoded = encode(message);
    } catch (error) {
      this.#abort(stream, `encoding a session message: ${errorMessage(error)}`);
      return;
    }
    for (let offset = 0; offset < encoded.byteLength; offset += chunkBytesMax) {
      const bytes = encoded.subarray(offset, offset + chunkBytesMax);
      this.#enqueue({
        kind: "data",
        stream,
        bytes,
        isLast: offset + chunkBytesMax >= encoded.length,
      });
    }
  }

  #enqueue(frame: RelayFrame): void {
    if (this.#isClosed) return;
    this.#queue.push(frame);
    this.#scheduleFlush();
  }

  /** Schedules a flush, so that everything queued in one event loop iteration is sent together. */
  #scheduleFlush(): void {
    if (this.#cancelFlush !== null || this.#isClosed) return;
    const canSend = this.#queue.bytes > 0 && this.#freeWindowBytes() > 0;
    const mustAcknowledge = this.#receivedBytes - this.#acknowledgedBytes >= windowBytes / 4;
    if (!canSend && !mustAcknowledge) return;
    this.#cancelFlush = this.#clock.wakeAt(this.#clock.now(), () => {
      this.#cancelFlush = null;
      this.#flush();
    });
  }

  #freeWindowBytes(): number {
    return windowBytes - (this.#sentBytes - this.#confirmedBytes);
  }

  /**
   * Sends the queued frames in small batches, so that batches arrive frequently even on a slow
   * link.
   */
  #flush(): void {
    this.#acknowledgedBytes = this.#receivedBytes;
    this.#periodsSinceFlush = 0;
    const now = this.#clock.now();
    const heldMs = now - this.#lastReceivedAt;
    do {
      const frames = this.#queue.take(Math.min(this.#freeWindowBytes(), chunkBytesMax));
      for (const frame of frames) this.#sentBytes += frameSize(frame);
      this.#options.channel.send({
        frames,
        acknowledgedBytes: this.#acknowledgedBytes,
        sentAtMs: now,
        countsRaft: true,
        restsUnused: true,
        ...(this.#peerSentAtMs !== undefined && { echoMs: this.#peerSentAtMs + heldMs }),
      });
    } while (this.#queue.bytes > 0 && this.#freeWindowBytes() > 0 && !this.#isClosed);
  }

  #keepAlive(): void {
    const silentMs = this.#silentPeriods++ * keepaliveMs;
    if (silentMs > 0 && silentMs >= this.#options.silenceMs() * this.timeoutMultiplier) {
      this.close(`the other manager was silent for ${silentMs} ms`);
      return;
    }
    this.#cancelKeepalive = wakeAligned(this.#clock, keepaliveMs, () => this.#keepAlive());
    const isDue = ++this.#periodsSinceFlush * keepaliveMs >= this.#quietMs();
    if (isDue || !this.#isQuiet()) this.#flush();
  }

  /** On a lossy link, more packets help TCP to recover and show sooner that the loss has ended. */
  #isQuiet(): boolean {
    const hasRaft = this.#clock.now() - this.#lastRaftAt <= keepaliveMs + normalDelayMs;
    return this.#peerCountsRaft && hasRaft && this.timeoutMultiplier < lossyMultiplierMin;
  }

  #receive(batch: RelayBatch): void {
    if (this.#isClosed) return;
    if (!isBatch(batch)) {
      this.close("a relay message is malformed");
      return;
    }
    this.#noteContact();
    this.#lastReceivedAt = this.#lastContactAt;
    this.#peerCountsRaft = batch.countsRaft === true;
    this.#peerRestsUnused = batch.restsUnused === true;
    this.#peerSentAtMs = batch.sentAtMs;
    this.#roundTripMs = Math.max(0, this.#lastReceivedAt - (batch.echoMs ?? this.#lastReceivedAt));
    this.#confirmedBytes = batch.acknowledgedBytes;
    if (!this.#isReady) {
      this.#isReady = true;
      this.#options.onReady?.();
    }
    for (const frame of batch.frames) {
      if (this.#isClosed) return;
      this.#receivedBytes += frameSize(frame);
      if (frame.kind === "data") this.#receiveData(frame);
      else if (frame.kind === "close") this.#endStream(frame.stream, frame.reason);
      else if (frame.kind === "open" && !this.#streams.has(frame.stream)) {
        this.#options.onStream?.(this.#addStream(frame.stream), frame.peer);
      }
    }
    this.#scheduleFlush();
  }

  #receiveData({ stream, bytes, isLast }: Extract<RelayFrame, { readonly kind: "data" }>): void {
    const entry = this.#streams.get(stream);
    // This end has closed the stream, and the other end does not know it yet.
    if (entry === undefined) return;
    entry.chunks.push(bytes);
    entry.chunkBytes += bytes.byteLength;
    if (entry.chunkBytes > messageBytesMax) {
      this.#abort(stream, `a session message is longer than ${messageBytesMax} bytes`);
      return;
    }
    if (!isLast) return;
    const encoded =
      entry.chunks.length === 1 ? bytes : concatChunks(entry.chunks, entry.chunkBytes);
    entry.chunks = [];
    entry.chunkBytes = 0;
    let message: In;
    try {
      message = decode(encoded, "a session message") as In;
    } catch (error) {
      this.#abort(stream, errorMessage(error));
      return;
    }
    entry.channel.deliver(message);
  }
}

function concatChunks(chunks: readonly Uint8Array[], length: number): Uint8Array {
  const encoded = new Uint8Array(length);
  let offset = 0;
  for (const chunk of chunks) {
    encoded.set(chunk, offset);
    offset += chunk.byteLength;
  }
  return encoded;
}

/**
 * Validates the shape of a batch. Batches are decoded without a schema, and a malformed one must
 * not crash a manager.
 */
function isBatch(batch: RelayBatch | null): boolean {
  if (!Array.isArray(batch?.frames) || !Number.isSafeInteger(batch.acknowledgedBytes)) return false;
  if (!Number.isFinite(batch.sentAtMs ?? 0) || !Number.isFinite(batch.echoMs ?? 0)) return false;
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
