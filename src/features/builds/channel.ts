/**
 * Carries the messages and the data of one build in both directions. A frame is a length of four
 * bytes, a type of one byte and the payload. Heartbeats reveal a peer that has lost power.
 */
import { once } from "node:events";
import type { Readable, Writable } from "node:stream";
import { after, type Clock, monotonic } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";
import { NoRoom } from "../../model/disk-reserve.ts";
import { messageBytesMax } from "./model/limits.ts";
import type { Failed, Retry } from "./model/messages.ts";

const frameTypes = { heartbeat: 0, message: 1, data: 2 } as const;
const headerBytes = 5;
const heartbeatMs = 2_000;
/** @limit Builds: Silence after which a client or a building node counts as lost, in milliseconds. */
export const silenceMsMax = 20_000;
/** Reading pauses while this much has not been consumed. */
const queuedBytesMax: number = 1024 * 1024;
/** The least that a queued frame counts as, so that empty frames are limited too. */
const frameOverheadBytes = 256;

export class ChannelClosed extends ShoalError {
  constructor(peer: string, reason: string) {
    super("unavailable", `the connection to ${peer} was lost: ${reason}`);
  }
}

/** A failure after which the client can try again. */
export class RetryableFailure extends ShoalError {
  readonly retry: Retry;

  constructor(message: string, retry: Retry) {
    super("unavailable", message);
    this.retry = retry;
  }
}

export function toFailed(error: unknown): Failed {
  const code = error instanceof ShoalError ? error.code : "internal";
  const retry = error instanceof RetryableFailure && { retry: error.retry };
  const room = error instanceof NoRoom && ({ lacksRoom: true } as const);
  return { type: "failed", code, message: errorMessage(error), ...retry, ...room };
}

export function fromFailed({ code, message, retry, lacksRoom }: Failed): ShoalError {
  if (lacksRoom === true) return new NoRoom(message);
  return retry === undefined ? failure(code, message) : new RetryableFailure(message, retry);
}

export class Channel<Incoming, Outgoing> {
  readonly #input: Readable;
  readonly #output: Writable;
  readonly #peer: string;
  readonly #clock: Clock;
  readonly #closed = new AbortController();
  readonly #frames: { readonly type: number; readonly payload: Buffer }[] = [];
  #queuedBytes = 0;
  #chunks: Buffer[] = [];
  #chunkBytes = 0;
  #neededBytes = headerBytes;
  #silentMs = 0;
  #wake = () => {};
  #cancelHeartbeat = () => {};

  /** `peer` names the other side in errors. */
  constructor(input: Readable, output: Writable, peer: string, clock: Clock) {
    this.#input = input;
    this.#output = output;
    this.#peer = peer;
    this.#clock = monotonic(clock);
    input.on("data", (chunk: Buffer) => this.#read(chunk));
    input.on("end", () => this.#fail("it was closed"));
    for (const stream of new Set([input, output])) {
      stream.on("error", (error) => this.#fail(errorMessage(error)));
      stream.on("close", () => this.#fail("it was closed"));
    }
    this.#scheduleHeartbeat();
    if (output.destroyed) this.#fail("it was closed");
  }

  /** Aborted when the connection has ended. */
  get signal(): AbortSignal {
    return this.#closed.signal;
  }

  /** Returns the next message or data. What has arrived before the connection ended is returned too. */
  async receive(): Promise<Incoming | Buffer> {
    for (;;) {
      const frame = this.#frames.shift();
      if (frame !== undefined) {
        this.#queuedBytes -= frame.payload.byteLength + frameOverheadBytes;
        if (this.#queuedBytes < queuedBytesMax) this.#input.resume();
        return frame.type === frameTypes.data ? frame.payload : parseJson<Incoming>(frame.payload);
      }
      this.signal.throwIfAborted();
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  async receiveMessage(): Promise<Incoming> {
    const received = await this.receive();
    if (!Buffer.isBuffer(received)) return received;
    throw failure("invalid", `${this.#peer} sent data instead of a message`);
  }

  async receiveData(): Promise<Buffer> {
    const received = await this.receive();
    if (Buffer.isBuffer(received)) return received;
    throw failure("invalid", `${this.#peer} sent a message instead of data`);
  }

  /** Waits while the peer does not read. After the connection has ended, the message is dropped. */
  send(message: Outgoing): Promise<void> {
    return this.#write(frameTypes.message, Buffer.from(JSON.stringify(message)));
  }

  sendData(bytes: Uint8Array): Promise<void> {
    return this.#write(frameTypes.data, bytes);
  }

  /** Ends the connection. The peer still receives what has been sent. */
  close(): void {
    if (this.signal.aborted) return;
    this.#closed.abort(new ChannelClosed(this.#peer, "this side has closed it"));
    this.#wake();
    this.#cancelHeartbeat();
    this.#output.end();
    // Destroying a socket with unread input would discard the last message.
    this.#input.resume();
    const clock = this.#clock;
    this.#cancelHeartbeat = clock.wakeAt(after(clock.now(), silenceMsMax), () => this.#fail(""));
  }

  /** Ends the connection at once. */
  destroy(): void {
    this.#fail("this side has closed it");
  }

  async #write(type: number, payload: Uint8Array): Promise<void> {
    if (this.signal.aborted) return;
    const header = Buffer.alloc(headerBytes);
    header.writeUInt32BE(payload.byteLength);
    header[4] = type;
    if (this.#output.write(Buffer.concat([header, payload]))) return;
    // The next `receive` reports why the connection has ended.
    await once(this.#output, "drain", { signal: this.signal }).catch(() => {});
  }

  #read(chunk: Buffer): void {
    if (this.signal.aborted) return;
    this.#silentMs = 0;
    this.#chunks.push(chunk);
    this.#chunkBytes += chunk.byteLength;
    if (this.#chunkBytes < this.#neededBytes) return;
    let rest = Buffer.concat(this.#chunks);
    for (;;) {
      const length = rest.byteLength < headerBytes ? 0 : rest.readUInt32BE();
      if (length > messageBytesMax) {
        this.#fail(`a message exceeds the limit of ${messageBytesMax} bytes`);
        return;
      }
      this.#neededBytes = headerBytes + length;
      if (rest.byteLength < this.#neededBytes) break;
      const type = rest.readUInt8(4);
      if (type !== frameTypes.heartbeat) {
        this.#frames.push({ type, payload: rest.subarray(headerBytes, this.#neededBytes) });
        this.#queuedBytes += length + frameOverheadBytes;
      }
      rest = rest.subarray(this.#neededBytes);
    }
    this.#chunks = [rest];
    this.#chunkBytes = rest.byteLength;
    if (this.#queuedBytes >= queuedBytesMax) this.#input.pause();
    this.#wake();
  }

  /** Silence is counted in heartbeats, so that a pause of this process is not blamed on the peer. */
  #scheduleHeartbeat(): void {
    this.#cancelHeartbeat = this.#clock.wakeAt(after(this.#clock.now(), heartbeatMs), () => {
      if (!this.#input.isPaused()) this.#silentMs += heartbeatMs;
      if (this.#silentMs > silenceMsMax) {
        this.#fail(`it has not responded for ${silenceMsMax / 1_000} seconds`);
        return;
      }
      if (!this.#output.writableNeedDrain) this.#output.write(Buffer.alloc(headerBytes));
      this.#scheduleHeartbeat();
    });
  }

  #fail(reason: string): void {
    this.#cancelHeartbeat();
    this.#closed.abort(new ChannelClosed(this.#peer, reason));
    this.#wake();
    // A stream within this process tells its peer only of an orderly end.
    if (!this.#output.writableEnded && !this.#output.destroyed) this.#output.end();
    this.#input.destroy();
    this.#output.destroy();
  }
}

/** Parses a message or a batch of entries. The error does not quote it, because it can hold secrets. */
export function parseJson<T>(bytes: Buffer): T {
  const text = bytes.toString();
  checkJsonLimits(text, "a message of a build");
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value === "object" && value !== null) return value as T;
  } catch {
    // It is refused below.
  }
  throw failure("invalid", "a message of a build is not a JSON object");
}
