/**
 * Tests that urgent messages never wait behind large ones and that the queue is bounded. The tests
 * fill and drain the buffer of a fake socket.
 */
import { EventEmitter } from "node:events";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { WebSocket } from "ws";
import { monotonic, nextAligned } from "../../lib/clock.ts";
import { silentLog } from "../../lib/log.ts";
import { append, entry, heartbeat } from "../../raft/testing/transport-suite.ts";
import type { Message } from "../../raft/types.ts";
import { decodeMessages, EntryBlocks, encodeMessages } from "../../wire/raft-frames.ts";
import { systemClock } from "../host/system-clock.ts";
import { raftTransportLimits } from "./limits.ts";
import { RaftLink } from "./link.ts";

/** A fake with the parts of a WebSocket that a link uses. */
class FakeSocket extends EventEmitter {
  readonly OPEN = 1;
  readyState = 1;
  bufferedAmount = 0;
  pings = 0;
  readonly frames: Buffer[] = [];
  #pieces: Uint8Array[] = [];
  readonly #waiting: (() => void)[] = [];

  send(piece: Uint8Array, options: { readonly fin: boolean }, sent?: () => void): void {
    this.#pieces.push(piece);
    this.bufferedAmount += piece.byteLength;
    if (sent !== undefined) this.#waiting.push(sent);
    if (!options.fin) return;
    this.frames.push(Buffer.concat(this.#pieces));
    this.#pieces = [];
  }

  /** Simulates the peer reading all buffered data. */
  drain(): void {
    this.bufferedAmount = 0;
    for (const sent of this.#waiting.splice(0)) sent();
  }

  ping(): void {
    this.pings += 1;
  }

  close(code: number): void {
    this.emit("close", code);
  }

  terminate(): void {
    this.readyState = 3;
    this.emit("close", 1006);
  }
}

const limits = {
  ...raftTransportLimits,
  socketBytesMax: 1_000,
  socketControlBytesMax: 2_000,
  queueBytesMax: 5_000,
};

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["performance", "setTimeout", "clearTimeout"] });
  // The checks for silence run at multiples of their interval.
  const now = monotonic(systemClock).now();
  vi.advanceTimersByTime(nextAligned(now, limits.pingMs) - now);
});
afterEach(() => {
  vi.useRealTimers();
});

function makeLink() {
  const socket = new FakeSocket();
  const heard: Message[] = [];
  const closed: boolean[] = [];
  const link = new RaftLink(
    socket as unknown as WebSocket,
    { peer: "b", incarnation: "i", version: 2 },
    "a",
    limits,
    silentLog,
    {
      message: (message) => heard.push(message),
      frame: () => {},
      closed: (replaced) => closed.push(replaced),
    },
  );
  /**
   * Returns the messages sent since the last call. An append is shown as its last index, and a
   * heartbeat as its negated commit index.
   */
  const out = (): number[][] =>
    socket.frames.splice(0).map((frame) =>
      decodeMessages(frame).map((message) => {
        if (message.kind === "append") return message.entries.at(-1)?.index ?? message.prevIndex;
        return message.kind === "heartbeat" ? -message.commit : 0;
      }),
    );
  const send = (...messages: Message[]) => link.send(messages, new EntryBlocks());
  return { socket, link, heard, closed, out, send };
}

const long = (index: number, bytes = 1_500) => append("a", "b", [entry(index, bytes)]);
const urgent = (commit: number) => heartbeat("a", "b", commit);

test("the messages of one send() form one frame, in order, while the socket keeps up", () => {
  const { out, send } = makeLink();
  send(long(1), urgent(1), long(2));
  expect(out()).toEqual([[1, -1, 2]]);
});

test("heartbeats overtake appends that are queued for a slow socket, and appends stay in order", () => {
  const { socket, out, send } = makeLink();
  send(long(1));
  send(long(2), urgent(1));
  send(long(3), urgent(2));
  expect(out()).toEqual([[1], [-1], [-2]]);
  socket.drain();
  expect(out()).toEqual([[2]]);
  // An empty append is queued too, because it would be rejected if it overtook earlier appends.
  send(append("a", "b", []), urgent(3));
  expect(out()).toEqual([[-3]]);
  socket.drain();
  expect(out()).toEqual([[3]]);
  socket.drain();
  expect(out()).toEqual([[0]]);
});

test("appends beyond the queue's limit are dropped, and are accepted again once there is room", () => {
  const { socket, out, send } = makeLink();
  send(long(1));
  for (let index = 2; index <= 20; index += 1) send(long(index));
  const got: number[] = [];
  for (let round = 0; round < 20; round += 1) {
    got.push(...out().flat());
    socket.drain();
  }
  // Append 1 was sent immediately, and three more of just over 1,500 bytes fit into 5,000.
  expect(got).toEqual([1, 2, 3, 4]);
  send(long(21));
  expect(out()).toEqual([[21]]);
});

test("an append that is larger than the whole queue is still sent", () => {
  const { socket, out, send } = makeLink();
  send(long(1));
  send(long(2, 50_000));
  socket.drain();
  expect(out()).toEqual([[1], [2]]);
});

test("heartbeats are dropped only above the second limit", () => {
  const { socket, out, send } = makeLink();
  socket.bufferedAmount = limits.socketControlBytesMax - 1;
  send(urgent(1));
  expect(out()).toEqual([[-1]]);
  send(urgent(2));
  expect(out()).toEqual([]);
  socket.drain();
  send(urgent(3));
  expect(out()).toEqual([[-3]]);
});

test("messages that exceed one frame are split across several", () => {
  const { out, send } = makeLink();
  send(...Array.from({ length: 20_000 }, (_, at) => urgent(at)));
  const frames = out();
  expect(frames.length).toBeGreaterThan(1);
  expect(frames.flat().length).toBe(20_000);
});

test("a silent connection is pinged, and is closed after the configured number of pings", () => {
  const { socket, closed } = makeLink();
  vi.advanceTimersByTime(limits.pingMs * 2);
  expect(socket.pings).toBeGreaterThan(0);
  socket.emit("pong");
  vi.advanceTimersByTime(limits.pingMs * limits.silentPingsMax);
  expect(closed).toEqual([]);
  vi.advanceTimersByTime(limits.pingMs);
  expect(closed).toEqual([false]);
});

test("a busy connection is never pinged", () => {
  const { socket, heard, closed } = makeLink();
  for (let round = 0; round < 20; round += 1) {
    socket.emit("message", encodeMessages([heartbeat("b", "a", round)]), true);
    vi.advanceTimersByTime(limits.pingMs);
  }
  expect(heard.length).toBe(20);
  // The first interval has no earlier byte count to compare with.
  expect(socket.pings).toBe(0);
  expect(closed).toEqual([]);
});

test("no events are delivered after terminate()", () => {
  const { socket, link, heard, closed } = makeLink();
  link.terminate();
  socket.emit("message", encodeMessages([heartbeat("b", "a", 1)]), true);
  expect(heard).toEqual([]);
  expect(closed).toEqual([false]);
});
