/**
 * An established connection to another manager. Votes, heartbeats and responses are sent
 * immediately. Appends and proposals wait in a bounded queue while the socket is slow. A connection
 * that receives nothing is closed.
 */
import type { RawData, WebSocket } from "ws";
import { after, monotonic, nextAligned } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Message, PeerId } from "../../raft/types.ts";
import { raftFrameBytesMax, raftFrameMessagesMax } from "../../wire/limits.ts";
import {
  decodeMessages,
  type EntryBlocks,
  encodeFrame,
  frameTypes,
} from "../../wire/raft-frames.ts";
import { decodeLinkFrame, encodeLinkPieces, type LinkFrame } from "../../wire/raft-link.ts";
import { systemClock } from "../host/system-clock.ts";
import type { HandshakeResult } from "./greeting.ts";
import type { RaftTransportLimits } from "./limits.ts";
import { buildFrame, getUnderlyingSocket, wholeFrameBytesMax } from "./ws-frame.ts";

export interface LinkEvents {
  message(message: Message): void;
  frame(frame: LinkFrame): void;
  /**
   * Called once. `replaced` is true if the peer is alive and has kept another connection instead.
   */
  closed(replaced: boolean): void;
}

/** The close code that is used when a peer has two connections and the redundant one is closed. */
const replacedCode = 4001;

export class RaftLink {
  readonly peer: PeerId;
  readonly incarnation: string;
  readonly version: number;
  /** The peer that opened the connection. */
  readonly dialer: PeerId;
  readonly openedAt: number = performance.now();
  readonly #socket: WebSocket;
  readonly #limits: RaftTransportLimits;
  readonly #log: Log;
  readonly #queue: { readonly pieces: readonly Uint8Array[]; readonly bytes: number }[] = [];
  #queuedBytes = 0;
  #droppedCount = 0;
  #isTerminated = false;
  /** Whether anything has been received since the last ping interval. */
  #hasReceived = false;

  constructor(
    socket: WebSocket,
    handshake: HandshakeResult,
    dialer: PeerId,
    limits: RaftTransportLimits,
    log: Log,
    events: LinkEvents,
  ) {
    this.peer = handshake.peer;
    this.incarnation = handshake.incarnation;
    this.version = handshake.version;
    this.dialer = dialer;
    this.#socket = socket;
    this.#limits = limits;
    this.#log = log;
    const stopPings = this.#startPings();
    socket.on("message", (data, isBinary) => this.#handleData(data, isBinary, events));
    socket.once("close", (code) => {
      stopPings();
      this.#queue.length = 0;
      events.closed(code === replacedCode);
    });
  }

  /** The underlying socket, exposed so that the peer's certificate can be checked. */
  get socket(): WebSocket {
    return this.#socket;
  }

  /** The number of bytes in the socket's send buffer. */
  get buffered(): number {
    return this.#socket.bufferedAmount;
  }

  /**
   * Sends a batch of Raft messages to this peer, as a single frame if the socket's buffer has room.
   * Messages that exceed the buffer limits are dropped, and Raft resends them.
   */
  send(messages: readonly Message[], blocks: EntryBlocks): void {
    if (this.#socket.readyState !== this.#socket.OPEN) return;
    if (this.#queue.length === 0 && this.buffered < this.#limits.socketBytesMax) {
      for (const frame of this.#encodeFrames(messages, blocks)) this.#write(frame);
      return;
    }
    const urgent = messages.filter((message) => !isBulk(message));
    if (this.buffered < this.#limits.socketControlBytesMax) {
      for (const frame of this.#encodeFrames(urgent, blocks)) this.#write(frame);
    } else this.#drop(urgent.length);
    const bulk = messages.filter(isBulk);
    if (this.#queuedBytes >= this.#limits.queueBytesMax) {
      this.#drop(bulk.length);
      return;
    }
    for (const frame of this.#encodeFrames(bulk, blocks)) this.#enqueue(frame);
  }

  /** Sends a connection control or snapshot frame immediately. */
  sendFrame(frame: LinkFrame): void {
    if (this.#socket.readyState === this.#socket.OPEN) this.#write(encodeLinkPieces(frame));
  }

  /**
   * Closes gracefully in favor of another connection to the same incarnation of the peer. Data in
   * flight is still delivered.
   */
  closeAsRedundant(): void {
    this.#socket.close(replacedCode, "another connection is kept");
    const terminateTimer = setTimeout(() => this.#socket.terminate(), this.#limits.greetingMsMax);
    this.#socket.once("close", () => clearTimeout(terminateTimer));
  }

  /** Closes the connection immediately and ignores any further data. */
  terminate(): void {
    this.#isTerminated = true;
    this.#socket.terminate();
  }

  #handleData(data: RawData, isBinary: boolean, events: LinkEvents): void {
    this.#hasReceived = true;
    if (this.#isTerminated) return;
    const bytes = data as Buffer;
    let messages: readonly Message[] | null = null;
    let frame: LinkFrame | null = null;
    try {
      if (!isBinary || bytes.length > raftFrameBytesMax) {
        throw failure(
          "invalid",
          `the frame is too large or not binary (${bytes.length} bytes, binary: ${isBinary})`,
        );
      }
      if (bytes[0] === frameTypes.messages) messages = decodeMessages(bytes);
      else frame = decodeLinkFrame(bytes);
    } catch (error) {
      this.#log.warn(
        { peer: this.peer, error: errorMessage(error) },
        "raft connection closed: bad frame",
      );
      this.terminate();
      return;
    }
    if (frame !== null) events.frame(frame);
    for (const message of messages ?? []) events.message(message);
  }

  /** Encodes `messages` as one frame, or as several if they exceed a frame's limits. */
  #encodeFrames(
    messages: readonly Message[],
    blocks: EntryBlocks,
  ): readonly (readonly Uint8Array[])[] {
    if (messages.length === 0) return [];
    if (messages.length <= raftFrameMessagesMax) {
      const pieces = encodeFrame(messages, blocks);
      if (totalBytes(pieces) <= raftFrameBytesMax) return [pieces];
      if (messages.length === 1) {
        this.#log.error(
          { peer: this.peer, kind: messages[0]?.kind, bytes: totalBytes(pieces) },
          "raft message dropped: it exceeds the maximum frame size",
        );
        return [];
      }
    }
    const half = messages.length >>> 1;
    return [
      ...this.#encodeFrames(messages.slice(0, half), blocks),
      ...this.#encodeFrames(messages.slice(half), blocks),
    ];
  }

  #enqueue(pieces: readonly Uint8Array[]): void {
    const bytes = totalBytes(pieces);
    // An empty queue always accepts a frame. Otherwise a frame larger than the queue could never be
    // sent.
    if (this.#queue.length > 0 && this.#queuedBytes + bytes > this.#limits.queueBytesMax) {
      this.#drop(1);
      return;
    }
    this.#queue.push({ pieces, bytes });
    this.#queuedBytes += bytes;
  }

  #drop(count: number): void {
    if (count === 0) return;
    if (this.#droppedCount === 0) {
      this.#log.debug(
        { peer: this.peer, buffered: this.buffered },
        "raft peer is slow: dropping messages",
      );
    }
    this.#droppedCount += count;
  }

  #write(pieces: readonly Uint8Array[]): void {
    const last = pieces.length - 1;
    const [first] = pieces;
    if (last === 0 && first !== undefined && first.byteLength <= wholeFrameBytesMax) {
      const inner = getUnderlyingSocket(this.#socket);
      if (inner !== null) {
        // This cannot interleave with a message from ws, because compression is off and all
        // fragments are written in the same tick.
        inner.write(buildFrame(first, this.dialer !== this.peer), this.#flushQueue);
        return;
      }
    }
    for (const [index, piece] of pieces.entries()) {
      const options = { binary: true, fin: index === last };
      if (index === last) this.#socket.send(piece, options, this.#flushQueue);
      else this.#socket.send(piece, options);
    }
  }

  /** Sends queued frames after the socket has flushed data. */
  readonly #flushQueue = (): void => {
    while (this.#queue.length > 0 && this.buffered < this.#limits.socketBytesMax) {
      if (this.#socket.readyState !== this.#socket.OPEN) return;
      const next = this.#queue.shift();
      if (next === undefined) return;
      this.#queuedBytes -= next.bytes;
      if (this.#queue.length === 0) this.#droppedCount = 0;
      this.#write(next.pieces);
    }
  };

  /**
   * Pings the peer when it is silent, and closes the connection after too many silent intervals.
   * Returns a function that stops the checks.
   */
  #startPings(): () => void {
    const clock = monotonic(systemClock);
    let bytesBefore = -1;
    let silentIntervals = 0;
    let cancel = (): void => {};
    const schedule = (): void => {
      // After a late check, the next one must still leave the peer time to answer.
      const { pingMs } = this.#limits;
      cancel = clock.wakeAt(nextAligned(after(clock.now(), pingMs / 4), pingMs), check);
    };
    const check = (): void => {
      schedule();
      // Partial frames count as activity too. If the inner socket is not accessible, only complete
      // frames count.
      const bytes = getUnderlyingSocket(this.#socket)?.bytesRead ?? 0;
      if (this.#hasReceived || bytes !== bytesBefore) silentIntervals = 0;
      else silentIntervals += 1;
      this.#hasReceived = false;
      bytesBefore = bytes;
      // Count intervals instead of elapsed time, so that a pause of this process counts as only one
      // missed interval.
      if (silentIntervals >= this.#limits.silentPingsMax * this.#limits.timeoutFactor()) {
        const silentMs = silentIntervals * this.#limits.pingMs;
        this.#log.info({ peer: this.peer, silentMs }, "raft connection closed: the peer is silent");
        this.terminate();
      } else if (silentIntervals > 0) this.#socket.ping();
    };
    schedule();
    const markReceived = (): void => {
      this.#hasReceived = true;
    };
    this.#socket.on("pong", markReceived);
    this.#socket.on("ping", markReceived);
    return () => cancel();
  }
}

/**
 * Returns true for messages that can fill a connection. All other messages are small and urgent.
 * Appends must stay in order, because a follower rejects an append that arrives before its
 * predecessor.
 */
function isBulk(message: Message): boolean {
  return message.kind === "append" || message.kind === "propose";
}

function totalBytes(pieces: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const piece of pieces) bytes += piece.byteLength;
  return bytes;
}
