/**
 * The client for the native core's socket. It uses length-prefixed JSON frames, pipelines calls,
 * delivers events, and reconnects automatically.
 */
import { connect, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { errorMessage, failure, type ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import {
  type NativeCall,
  type NativeEvent,
  type NativeReply,
  type NativeResults,
  nativeFrameBytesMax,
  nativeVersion,
} from "../../wire/native.ts";
import {
  type NativeArguments,
  type NativeCore,
  NativeError,
  type NativeStreamCall,
} from "../../wire/native-core.ts";

/** The initial delay before reconnecting. It doubles up to the maximum. */
const reconnectMsMin = 5;
const reconnectMsMax = 500;
/** The maximum number of calls in flight. Further calls are rejected. */
const callsMax = 10_000;
/** The size of the length prefix of each frame. */
const headerBytes = 4;

export interface NativeClient extends NativeCore {
  /** Resolves at the first connection to a core with a matching protocol version. */
  ready(): Promise<void>;
  /** The connected core's process ID and version, or null while disconnected. */
  readonly identity: NativeResults["hello"] | null;
  close(): void;
}
export interface NativeClientOptions {
  readonly socketPath: string;
  readonly log: Log;
}

/**
 * Starts connecting immediately. Calls fail with ShoalError("unavailable") until the connection is
 * established.
 */
export function connectNative(options: NativeClientOptions): NativeClient {
  const client = new SocketNativeClient(options);
  client.open();
  return client;
}

interface PendingCall {
  readonly call: NativeCall;
  readonly resolve: (value: NativeResults[NativeCall]) => void;
  readonly reject: (error: ShoalError) => void;
}

class SocketNativeClient implements NativeClient {
  readonly #options: NativeClientOptions;
  #socket: Socket | null = null;
  #identity: NativeResults["hello"] | null = null;
  #connectionCount = 0;
  #pending = new Map<number, PendingCall>();
  #nextId = 1;
  #listeners = new Set<(event: NativeEvent) => void>();
  #connectedListeners = new Set<() => void>();
  #reconnectDelayMs = reconnectMsMin;
  #timer: NodeJS.Timeout | null = null;
  #closed = false;

  constructor(options: NativeClientOptions) {
    this.#options = options;
  }

  get connected(): boolean {
    return this.#identity !== null;
  }

  get connectionCount(): number {
    return this.#connectionCount;
  }

  get identity(): NativeResults["hello"] | null {
    return this.#identity;
  }

  open(): void {
    if (this.#closed) return;
    const socket = connect(this.#options.socketPath);
    this.#socket = socket;
    const frames = new FrameReader();
    socket.on("connect", () => this.#handshake(socket));
    socket.on("data", (chunk: Buffer) => {
      try {
        for (const frame of frames.push(chunk)) this.#handleFrame(frame);
      } catch (error) {
        socket.destroy(error instanceof Error ? error : new Error(String(error)));
      }
    });
    socket.on("error", (error) => {
      this.#options.log.debug({ error: errorMessage(error) }, "native core connection failed");
    });
    socket.on("close", () => this.#handleDisconnect(socket));
  }

  call<C extends NativeCall>(call: C, fields: NativeArguments<C>): Promise<NativeResults[C]> {
    if (!this.connected) return Promise.reject(this.#unavailableError(call));
    return this.#send(call, fields);
  }

  onEvent(listener: (event: NativeEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  onConnected(listener: () => void): () => void {
    this.#connectedListeners.add(listener);
    if (this.connected) {
      queueMicrotask(() => {
        if (this.connected && this.#connectedListeners.has(listener)) listener();
      });
    }
    return () => this.#connectedListeners.delete(listener);
  }

  ready(): Promise<void> {
    return new Promise((resolve) => {
      const unsubscribe = this.onConnected(() => {
        unsubscribe();
        resolve();
      });
    });
  }

  stream<C extends NativeStreamCall>(
    call: C,
    fields: NativeArguments<C>,
  ): Promise<{ readonly value: NativeResults[C]; readonly stream: Duplex }> {
    return new Promise((resolve, reject) => {
      // Allow half-open, so that closing stdin does not close the output.
      const socket = connect({ path: this.#options.socketPath, allowHalfOpen: true });
      let head: Buffer = Buffer.alloc(0);
      const onClose = () => reject(this.#unavailableError(call));
      const onData = (chunk: Buffer) => {
        head = Buffer.concat([head, chunk]);
        const end = headerBytes + (head.byteLength < headerBytes ? 0 : head.readUInt32BE(0));
        if (end > headerBytes + nativeFrameBytesMax) return void socket.destroy();
        if (head.byteLength < headerBytes || head.byteLength < end) return;
        socket.pause();
        socket.off("data", onData).off("close", onClose).off("error", ignore);
        const reply = JSON.parse(head.toString("utf8", headerBytes, end)) as NativeReply;
        if (!reply.ok) {
          socket.destroy();
          return void reject(new NativeError(`asking the native core to ${call}`, reply));
        }
        if (head.byteLength > end) socket.unshift(head.subarray(end));
        resolve({ value: reply.value as NativeResults[C], stream: socket });
      };
      // Errors are reported through the close event that follows them.
      const ignore = () => {};
      socket.on("data", onData).on("close", onClose).on("error", ignore);
      socket.write(encodeFrame({ id: 1, call, ...fields }));
    });
  }

  close(): void {
    this.#closed = true;
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#socket?.destroy();
  }

  #send<C extends NativeCall>(call: C, fields: NativeArguments<C>): Promise<NativeResults[C]> {
    if (this.#pending.size >= callsMax) {
      return Promise.reject(
        failure(
          "unavailable",
          `asking the native core to ${call}: ${callsMax} calls are already in flight`,
        ),
      );
    }
    const id = this.#nextId++;
    const body = Buffer.from(JSON.stringify({ id, call, ...fields }), "utf8");
    if (body.byteLength > nativeFrameBytesMax) {
      return Promise.reject(
        failure(
          "invalid",
          `asking the native core to ${call}: ${body.byteLength} bytes exceed the frame limit of ${nativeFrameBytesMax}`,
        ),
      );
    }
    const frame = Buffer.allocUnsafe(headerBytes + body.byteLength);
    frame.writeUInt32BE(body.byteLength, 0);
    body.copy(frame, headerBytes);
    return new Promise((resolve, reject) => {
      this.#pending.set(id, {
        call,
        resolve: resolve as (value: NativeResults[NativeCall]) => void,
        reject,
      });
      this.#socket?.write(frame);
    });
  }

  #handshake(socket: Socket): void {
    this.#send("hello", { version: nativeVersion }).then(
      (identity) => {
        if (identity.version !== nativeVersion) {
          this.#options.log.error(
            { have: identity.version, want: nativeVersion },
            "native core has an incompatible protocol version; install the shoal-core of this release",
          );
          socket.destroy();
          return;
        }
        this.#identity = identity;
        this.#connectionCount++;
        this.#reconnectDelayMs = reconnectMsMin;
        this.#options.log.info({ pid: identity.pid }, "native core connected");
        for (const listener of [...this.#connectedListeners]) listener();
      },
      (error: unknown) => {
        this.#options.log.warn(
          { error: errorMessage(error) },
          "native core rejected the handshake",
        );
        socket.destroy();
      },
    );
  }

  #handleFrame(frame: NativeReply | NativeEvent): void {
    if ("event" in frame) {
      for (const listener of [...this.#listeners]) listener(frame);
      return;
    }
    const pending = this.#pending.get(frame.id);
    if (pending === undefined) throw new Error(`response to unknown request ${frame.id}`);
    this.#pending.delete(frame.id);
    if (frame.ok) pending.resolve(frame.value);
    else pending.reject(new NativeError(`asking the native core to ${pending.call}`, frame));
  }

  #handleDisconnect(socket: Socket): void {
    if (this.#socket !== socket) return;
    if (this.#identity !== null) this.#options.log.warn({}, "native core connection lost");
    this.#socket = null;
    this.#identity = null;
    const pending = [...this.#pending.values()];
    this.#pending.clear();
    for (const { call, reject } of pending) reject(this.#unavailableError(call));
    if (this.#closed) return;
    this.#timer = setTimeout(() => this.open(), this.#reconnectDelayMs);
    this.#reconnectDelayMs = Math.min(this.#reconnectDelayMs * 2, reconnectMsMax);
  }

  #unavailableError(call: NativeCall): ShoalError {
    return failure(
      "unavailable",
      `asking the native core to ${call}: it is not responding at ${this.#options.socketPath} and is being restarted automatically`,
    );
  }
}

export function encodeFrame(request: object): Buffer {
  const body = Buffer.from(JSON.stringify(request), "utf8");
  const frame = Buffer.allocUnsafe(headerBytes + body.byteLength);
  frame.writeUInt32BE(body.byteLength, 0);
  body.copy(frame, headerBytes);
  return frame;
}

/** Splits a byte stream into frames. */
class FrameReader {
  #parts: Buffer[] = [];
  #bytes = 0;

  /**
   * Yields the frames that `chunk` completes. Throws if a frame is too long or is not valid JSON.
   */
  *push(chunk: Buffer): Generator<NativeReply | NativeEvent> {
    this.#parts.push(chunk);
    this.#bytes += chunk.byteLength;
    while (this.#bytes >= headerBytes) {
      const length = this.#peekLength();
      if (length > nativeFrameBytesMax) {
        throw new Error(`a frame of ${length} bytes exceeds the limit of ${nativeFrameBytesMax}`);
      }
      if (this.#bytes < headerBytes + length) return;
      const buffered = Buffer.concat(this.#parts);
      const end = headerBytes + length;
      this.#parts = buffered.byteLength > end ? [buffered.subarray(end)] : [];
      this.#bytes = buffered.byteLength - end;
      yield JSON.parse(buffered.toString("utf8", headerBytes, end)) as NativeReply | NativeEvent;
    }
  }

  #peekLength(): number {
    const first = this.#parts[0];
    if (first !== undefined && first.byteLength >= headerBytes) return first.readUInt32BE(0);
    const joined = Buffer.concat(this.#parts);
    this.#parts = [joined];
    return joined.readUInt32BE(0);
  }
}
