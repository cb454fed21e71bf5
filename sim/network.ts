/**
 * A simulated network between named hosts, with loss, delay, duplication, stalled links, and
 * one-way or two-way partitions. Raft uses datagrams, and sessions use streams.
 */
import { failure } from "../src/lib/errors.ts";
import type { Message, PeerId, Transport } from "../src/raft/types.ts";
import type { Channel } from "../src/wire/channel.ts";
import { decode, encode } from "../src/wire/codec.ts";
import { decodeMessages, encodeMessages } from "../src/wire/raft-frames.ts";
import type { SimRandom } from "./random.ts";
import type { Process, World } from "./world.ts";

export interface NetworkConditions {
  /** How many of every 1,000 datagrams are lost. */
  lossPerMille: number;
  duplicatePerMille: number;
  delayMsMax: number;
  /**
   * If true, Raft messages are also serialized. This is slower, but ensures that peers share no
   * objects.
   */
  encoded: boolean;
}
/**
 * The time until a dial across a partition fails, and the minimum time until the kernel reports a
 * broken stream. Heartbeats must detect the failure sooner.
 */
const streamTimeoutMs = 4_000;
/**
 * The delays until the sender learns that a snapshot was delivered or lost, as in the real
 * transport.
 */
const snapshotDeliveredMs = 1;
const snapshotLostMs = 10_000;

interface Peer {
  readonly process: Process;
  readonly host: string;
  receive: ((message: Message) => void) | null;
  closed: ((peer: PeerId) => void) | null;
  snapshotSent: ((peer: PeerId, ok: boolean) => void) | null;
  /** The last snapshot sent to each peer, kept until its outcome is reported. */
  readonly snapshots: Map<PeerId, Message>;
}
interface StreamEnd {
  readonly process: Process;
  readonly host: string;
  receive: ((message: never) => void) | null;
  queuedMessages: unknown[];
  onClosed: ((reason: string) => void) | null;
  closeReason: string | null;
  /** The earliest time at which the next message can arrive at this end. */
  nextArrivalAt: number;
}
interface Stream {
  /** The first end is the one that dialed. */
  readonly ends: readonly [StreamEnd, StreamEnd];
  readonly path: string;
  /** True if data was lost. A broken stream delivers nothing further. */
  broken: boolean;
}
type Accept = (channel: Channel<never, never>, from: string, path: string) => void;

export class SimNetwork {
  readonly #world: World;
  readonly #random: SimRandom;
  readonly conditions: NetworkConditions;
  /** The cut links. `a>b` means that messages from a do not reach b. */
  readonly #cutLinks = new Set<string>();
  /** The stalled links. `a>b` maps to the earliest time at which messages from a reach b. */
  readonly #stalledUntil = new Map<string, number>();
  /** The delay in each direction between a distant host and all others. */
  readonly #distances = new Map<string, number>();
  readonly #peers = new Map<PeerId, Peer>();
  readonly #listeners = new Map<string, { readonly process: Process; readonly accept: Accept }>();
  readonly #streams = new Set<Stream>();
  dropped = 0;
  delivered = 0;
  /** Called with each message that a peer sends. */
  onSend: (message: Message) => void = () => {};

  constructor(world: World, random: SimRandom, conditions: NetworkConditions) {
    this.#world = world;
    this.#random = random;
    this.conditions = conditions;
  }

  /** Cuts the link from `from` to `to`, in that direction only. */
  cut(from: string, to: string): void {
    if (from === to || this.#isCut(from, to)) return;
    this.#cutLinks.add(`${from}>${to}`);
    for (const stream of this.#streams) {
      const [a, b] = stream.ends;
      if ((a.host === from && b.host === to) || (a.host === to && b.host === from)) {
        this.#world.schedule(this.#world.after(streamTimeoutMs / 2), "stream:silent", () => {
          if (this.#isCut(from, to)) this.#breakStream(stream);
        });
      }
    }
  }

  /** Restores one cut link. */
  restore(from: string, to: string): void {
    this.#cutLinks.delete(`${from}>${to}`);
  }

  /** Restores all cut and stalled links. */
  heal(): void {
    this.#cutLinks.clear();
    this.#stalledUntil.clear();
  }

  /** Delays messages from `from` to `to` until the time `until`, when they all arrive together. */
  stall(from: string, to: string, until: number): void {
    this.#stalledUntil.set(`${from}>${to}`, until);
  }

  /** Delays everything between `host` and other hosts by half of `roundTripMs` in each direction. */
  setDistance(host: string, roundTripMs: number): void {
    this.#distances.set(host, roundTripMs / 2);
  }

  /**
   * Gives the NAT in front of `host` a new public address, which ends the streams that the host has
   * dialed. The other ends notice nothing. With `isReset`, the host's own ends get a reset.
   */
  changePublicAddress(host: string, isReset: boolean): void {
    for (const stream of [...this.#streams]) {
      const [dialer, listener] = stream.ends;
      if (dialer.host !== host || listener.host === host) continue;
      stream.broken = true;
      if (isReset) this.#closeEnd(stream, dialer, "reset");
    }
  }

  /** Returns true if packets pass in both directions between two hosts. */
  isReachable(a: string, b: string): boolean {
    return !this.#isCut(a, b) && !this.#isCut(b, a);
  }

  #isCut(a: string, b: string): boolean {
    return this.#cutLinks.size > 0 && this.#cutLinks.has(`${a}>${b}`);
  }

  #distanceMs(from: string, to: string): number {
    return from === to ? 0 : (this.#distances.get(from) ?? 0) + (this.#distances.get(to) ?? 0);
  }

  #arrivalTime(from: string, to: string): number {
    const delayMs =
      this.#distanceMs(from, to) + this.#random.between(0, this.conditions.delayMsMax);
    const delayed = this.#world.after(delayMs);
    if (this.#stalledUntil.size === 0) return delayed;
    return Math.max(delayed, this.#stalledUntil.get(`${from}>${to}`) ?? 0);
  }

  /**
   * Handles the death of `process`. If its machine is still up, the kernel resets its connections.
   */
  crash(process: Process, machineIsUp: boolean): void {
    for (const [id, peer] of [...this.#peers])
      if (peer.process === process) this.leave(id, machineIsUp);
    for (const [host, listener] of [...this.#listeners]) {
      if (listener.process === process) this.#listeners.delete(host);
    }
    for (const stream of [...this.#streams]) {
      const [a, b] = stream.ends;
      if (a.process !== process && b.process !== process) continue;
      const [local, other] = a.process === process ? [a, b] : [b, a];
      stream.broken = true;
      if (machineIsUp && !this.#isCut(local.host, other.host))
        this.#closeEnd(stream, other, "reset");
      else this.#breakStream(stream);
    }
  }

  /** Removes peer `id` and closes its connections. */
  leave(id: PeerId, machineIsUp: boolean): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    this.#peers.delete(id);
    if (!machineIsUp) return;
    for (const other of this.#peers.values()) {
      this.#world.schedule(
        this.#arrivalTime(peer.host, other.host),
        `closed:${peer.host}>${other.host}`,
        () => {
          if (!this.#isCut(peer.host, other.host)) other.closed?.(id);
        },
        other.process,
      );
    }
  }

  /** Creates the Raft transport for peer `id`, which runs in `process` on `host`. */
  transport(id: PeerId, host: string, process: Process): Transport {
    const peer: Peer = {
      process,
      host,
      receive: null,
      closed: null,
      snapshotSent: null,
      snapshots: new Map(),
    };
    this.#peers.set(id, peer);
    return {
      send: (messages) => {
        if (!process.alive) return;
        for (const message of messages) {
          this.onSend(message);
          if (message.kind === "snapshot") peer.snapshots.set(message.to, message);
          this.#sendDatagram(host, message);
        }
      },
      onMessage: (receive) => {
        peer.receive = receive;
        return () => {
          peer.receive = null;
        };
      },
      onClosed: (receive) => {
        peer.closed = receive;
        return () => {
          peer.closed = null;
        };
      },
      onSnapshotSent: (receive) => {
        peer.snapshotSent = receive;
        return () => {
          peer.snapshotSent = null;
        };
      },
      setPeers: () => {},
    };
  }

  #sendDatagram(from: string, message: Message): void {
    const to = this.#peers.get(message.to)?.host ?? "";
    const copies = this.#random.chance(this.conditions.duplicatePerMille) ? 2 : 1;
    for (let copy = 0; copy < copies; copy += 1) {
      if (this.#random.chance(this.conditions.lossPerMille)) {
        this.dropped += 1;
        this.#reportSnapshot(message, false);
        continue;
      }
      const label = `${from}>${to}:${message.kind}`;
      this.#world.schedule(this.#arrivalTime(from, to), label, () =>
        this.#arrive(from, message, label),
      );
    }
  }

  #arrive(from: string, message: Message, label: string): void {
    const peer = this.#peers.get(message.to);
    if (peer === undefined || this.#isCut(from, peer.host)) {
      this.dropped += 1;
      this.#reportSnapshot(message, false);
      return;
    }
    if (peer.process.pausedUntil > this.#world.now()) {
      this.#world.schedule(peer.process.pausedUntil, label, () =>
        this.#arrive(from, message, label),
      );
      return;
    }
    this.delivered += 1;
    if (this.conditions.encoded) {
      for (const copy of decodeMessages(encodeMessages([message]))) peer.receive?.(copy);
    } else peer.receive?.(message);
    this.#reportSnapshot(message, true);
  }

  /**
   * Reports the outcome of a snapshot to its sender. Success is reported quickly, and loss after a
   * timeout.
   */
  #reportSnapshot(message: Message, ok: boolean): void {
    if (message.kind !== "snapshot") return;
    const sender = this.#peers.get(message.from);
    if (sender === undefined) return;
    const waitMs = ok ? snapshotDeliveredMs : snapshotLostMs;
    const label = `snapshot:${sender.host}:${ok}`;
    this.#world.schedule(
      this.#world.after(waitMs),
      label,
      () => {
        // Report each snapshot at most once, and not if a newer one has replaced it.
        if (sender.snapshots.get(message.to) !== message) return;
        sender.snapshots.delete(message.to);
        sender.snapshotSent?.(message.to, ok);
      },
      sender.process,
    );
  }

  /** Accepts streams that are opened to `host`. */
  listen<Out, In>(
    host: string,
    process: Process,
    accept: (channel: Channel<Out, In>, from: string, path: string) => void,
  ): void {
    this.#listeners.set(host, { process, accept: accept as unknown as Accept });
  }

  /**
   * Opens a stream to another host. Rejects quickly if nothing is listening, or after a timeout if
   * the link is cut.
   */
  connect<Out, In>(
    process: Process,
    from: string,
    to: string,
    path = "",
  ): Promise<Channel<Out, In>> {
    return new Promise((resolve, reject) => {
      const fail = (at: number, reason: string): void => {
        this.#world.schedule(
          at,
          `refused:${from}>${to}`,
          () => reject(failure("unavailable", `connecting to ${to}: ${reason}`)),
          process,
        );
      };
      // TLS and the WebSocket upgrade take two more round trips.
      const arrival = this.#arrivalTime(from, to) + 4 * this.#distanceMs(from, to);
      this.#world.schedule(arrival, `connect:${from}>${to}`, () => {
        if (!process.alive) return;
        const listener = this.#listeners.get(to);
        if (this.#isCut(from, to) || this.#isCut(to, from)) {
          fail(this.#world.after(streamTimeoutMs), "timed out");
          return;
        }
        if (listener === undefined) {
          fail(this.#arrivalTime(to, from), "refused");
          return;
        }
        const localEnd = newEnd(process, from);
        const remoteEnd = newEnd(listener.process, to);
        const stream: Stream = { ends: [localEnd, remoteEnd], path, broken: false };
        this.#streams.add(stream);
        this.#world.schedule(
          this.#world.now(),
          `accept:${from}>${to}`,
          () => listener.accept(this.#channel(stream, remoteEnd, localEnd), from, path),
          listener.process,
        );
        remoteEnd.nextArrivalAt = localEnd.nextArrivalAt = this.#arrivalTime(to, from);
        this.#world.schedule(
          localEnd.nextArrivalAt,
          `connected:${from}>${to}`,
          () => resolve(this.#channel<Out, In>(stream, localEnd, remoteEnd)),
          process,
        );
      });
    });
  }

  /**
   * Returns the open streams that `from` has dialed with this path. Each `id` is stable for the
   * lifetime of its stream.
   */
  dialedBy(from: string, path = ""): readonly { readonly id: object; readonly to: string }[] {
    return [...this.#streams]
      .filter(
        (stream) =>
          stream.path === path &&
          stream.ends[0].host === from &&
          stream.ends[0].closeReason === null,
      )
      .map((stream) => ({ id: stream, to: stream.ends[1].host }));
  }

  /** Breaks the stream silently. Each end detects the failure later, through its own timeout. */
  #breakStream(stream: Stream): void {
    stream.broken = true;
    for (const end of stream.ends) {
      const at = this.#world.after(this.#random.between(streamTimeoutMs, 4 * streamTimeoutMs));
      this.#world.schedule(at, "stream:lost", () => this.#closeEnd(stream, end, "timed out"));
    }
  }

  #closeEnd(stream: Stream, end: StreamEnd, reason: string): void {
    this.#world.schedule(
      this.#world.now(),
      "stream:closed",
      () => {
        if (end.closeReason !== null) return;
        end.closeReason = reason;
        if (stream.ends.every((stream) => stream.closeReason !== null || !stream.process.alive)) {
          this.#streams.delete(stream);
        }
        end.onClosed?.(reason);
      },
      end.process,
    );
  }

  /** Delivers data from one end to the other, in order. */
  #transmit(stream: Stream, from: StreamEnd, to: StreamEnd, deliver: () => void): void {
    to.nextArrivalAt = Math.max(to.nextArrivalAt, this.#arrivalTime(from.host, to.host));
    this.#world.schedule(
      to.nextArrivalAt,
      `stream:${from.host}>${to.host}`,
      () => {
        if (stream.broken) return;
        if (this.#isCut(from.host, to.host)) this.#breakStream(stream);
        else deliver();
      },
      to.process,
    );
  }

  #channel<Out, In>(stream: Stream, localEnd: StreamEnd, remoteEnd: StreamEnd): Channel<Out, In> {
    return {
      send: (message) => {
        if (localEnd.closeReason !== null || !localEnd.process.alive) return;
        // Serialize the message so that the two processes share no objects.
        const bytes = encode(message);
        this.#transmit(stream, localEnd, remoteEnd, () => {
          if (remoteEnd.closeReason !== null) return;
          const copy = decode(bytes, "a session message");
          if (remoteEnd.receive === null) remoteEnd.queuedMessages.push(copy);
          else remoteEnd.receive(copy as never);
        });
      },
      onMessage: (receive) => {
        localEnd.receive = receive as (message: never) => void;
        const queued = localEnd.queuedMessages;
        localEnd.queuedMessages = [];
        for (const message of queued) receive(message as In);
      },
      onClose: (closed) => {
        localEnd.onClosed = closed;
        if (localEnd.closeReason !== null) closed(localEnd.closeReason);
      },
      close: (reason) => {
        if (localEnd.closeReason !== null || !localEnd.process.alive) return;
        this.#transmit(stream, localEnd, remoteEnd, () =>
          this.#closeEnd(stream, remoteEnd, reason),
        );
        this.#closeEnd(stream, localEnd, reason);
      },
    };
  }
}

function newEnd(process: Process, host: string): StreamEnd {
  return {
    process,
    host,
    receive: null,
    queuedMessages: [],
    onClosed: null,
    closeReason: null,
    nextArrivalAt: 0,
  };
}
