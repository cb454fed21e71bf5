/**
 * The network paths between hosts. A path can lose, duplicate, delay and reorder messages. It has a
 * limited capacity, and can be stalled or cut in either direction.
 */
import type { Message, PeerId } from "../../src/raft/types.ts";
import { decodeMessages, encodeMessages } from "../../src/wire/raft-frames.ts";
import type { SimRandom } from "../random.ts";
import type { Counts } from "./counts.ts";
import type { EventQueue } from "./event-queue.ts";
import { type FaultMix, goodConditions, type NetworkConditions } from "./fault-mix.ts";

/** The maximum delay before a transport reports the outcome of a snapshot, in ms. */
const REPORT_MS_MAX = 5_000;

export interface Endpoint {
  /** The ID of the peer that currently runs on this host. */
  readonly peer: PeerId;
  /** True for an earlier version, whose messages omit newer fields. */
  readonly old: boolean;
  /** Runs a callback as soon as the process is not paused. It is null if no process is running. */
  readonly deliver: ((callback: () => void) => void) | null;
  receive(message: Message): void;
  closed(peer: PeerId): void;
  snapshotEnded(to: PeerId, ok: boolean): void;
}

export class Network {
  conditions: NetworkConditions;
  readonly #eventQueue: EventQueue;
  readonly #random: SimRandom;
  readonly #counts: Counts;
  readonly #mix: FaultMix;
  readonly #endpoints: readonly Endpoint[];
  readonly #hostCount: number;
  /** The per-path arrays are indexed by `from * hostCount + to`. */
  readonly #cut: Uint8Array;
  readonly #reliable: Uint8Array;
  readonly #inFlight: Int32Array;
  readonly #stalledUntil: Float64Array;
  readonly #lastArrival: Float64Array;
  readonly #trace: (code: number, from: number, to: number, message: Message) => void;
  isHealed = false;

  constructor(options: {
    readonly eventQueue: EventQueue;
    readonly random: SimRandom;
    readonly counts: Counts;
    readonly mix: FaultMix;
    readonly endpoints: readonly Endpoint[];
    readonly trace: (code: number, from: number, to: number, message: Message) => void;
  }) {
    this.#eventQueue = options.eventQueue;
    this.#random = options.random;
    this.#counts = options.counts;
    this.#mix = options.mix;
    this.#endpoints = options.endpoints;
    this.#trace = options.trace;
    this.conditions = goodConditions;
    const hosts = options.endpoints.length;
    this.#hostCount = hosts;
    this.#cut = new Uint8Array(hosts * hosts);
    this.#reliable = new Uint8Array(hosts * hosts);
    this.#inFlight = new Int32Array(hosts * hosts);
    this.#stalledUntil = new Float64Array(hosts * hosts);
    this.#lastArrival = new Float64Array(hosts * hosts);
  }

  /** Cuts the paths for which `cuts` returns true, and restores all others. */
  cut(cuts: (from: number, to: number) => boolean): void {
    for (let from = 0; from < this.#hostCount; from += 1) {
      for (let to = 0; to < this.#hostCount; to += 1) {
        this.#cut[from * this.#hostCount + to] = from !== to && cuts(from, to) ? 1 : 0;
      }
    }
  }

  isCut(from: number, to: number): boolean {
    return this.#cut[from * this.#hostCount + to] === 1;
  }

  /** Makes the paths between these hosts reliable from now on. */
  makeReliable(hosts: ReadonlySet<number>): void {
    this.#stalledUntil.fill(0);
    for (const from of hosts)
      for (const to of hosts) this.#reliable[from * this.#hostCount + to] = 1;
  }

  stall(from: number, to: number, forMs: number): void {
    this.#stalledUntil[from * this.#hostCount + to] = this.#eventQueue.now + forMs;
  }

  /** Closes the connections between two hosts, and notifies both. */
  close(first: number, second: number): void {
    this.#notifyClosed(first, second);
    this.#notifyClosed(second, first);
  }

  /** Closes all connections of `host`, and notifies every host that it can reach. */
  closeAll(host: number): void {
    for (let other = 0; other < this.#hostCount; other += 1) {
      if (other !== host && !this.isCut(host, other)) this.#notifyClosed(host, other);
    }
  }

  #notifyClosed(from: number, to: number): void {
    const peer = this.#endpoint(from).peer;
    this.#eventQueue.after(this.#randomDelayMs(), () => {
      const endpoint = this.#endpoint(to);
      endpoint.deliver?.(() => endpoint.closed(peer));
    });
  }

  send(from: number, messages: readonly Message[]): void {
    for (const message of messages) this.#send(from, message);
  }

  #send(from: number, message: Message): void {
    const to = this.#findHostNumber(message.to);
    const sent = this.#prepare(from, message);
    if (to < 0 || !this.#admit(from, to)) {
      this.#reportSnapshotOutcome(from, sent, false);
      return;
    }
    const path = from * this.#hostCount + to;
    this.#transmit(from, to, path, sent);
    if (this.#reliable[path] === 0 && this.#random.chance(this.conditions.duplicatePerMille)) {
      this.#counts["messages duplicated"] += 1;
      this.#transmit(from, to, path, sent);
    }
  }

  /** Returns true if a message can enter the path, and otherwise counts why it was dropped. */
  #admit(from: number, to: number): boolean {
    const path = from * this.#hostCount + to;
    if (this.#cut[path] === 1) this.#counts["messages cut off"] += 1;
    else if ((this.#inFlight[path] ?? 0) >= this.#mix.pathCapacity)
      this.#counts["messages over capacity"] += 1;
    else if (
      this.#reliable[path] === 0 &&
      this.conditions.lossPerMille > 0 &&
      this.#random.chance(this.conditions.lossPerMille)
    )
      this.#counts["messages lost"] += 1;
    else return true;
    return false;
  }

  #transmit(from: number, to: number, path: number, message: Message): void {
    const now = this.#eventQueue.now;
    let at = now + (this.#reliable[path] === 1 ? this.#random.below(2) : this.#randomDelayMs());
    at = Math.max(at, this.#stalledUntil[path] ?? 0);
    if (this.#mix.ordered) at = Math.max(at, this.#lastArrival[path] ?? 0);
    this.#lastArrival[path] = at;
    this.#inFlight[path] = (this.#inFlight[path] ?? 0) + 1;
    this.#eventQueue.after(at - now, () => {
      this.#inFlight[path] = (this.#inFlight[path] ?? 0) - 1;
      this.#arrive(from, to, path, message);
    });
  }

  #arrive(from: number, to: number, path: number, message: Message): void {
    const endpoint = this.#endpoint(to);
    if (this.#cut[path] === 1) {
      this.#counts["messages cut off"] += 1;
      this.#reportSnapshotOutcome(from, message, false);
      return;
    }
    if (endpoint.deliver === null || endpoint.peer !== message.to) {
      this.#reportSnapshotOutcome(from, message, false);
      return;
    }
    this.#counts["messages delivered"] += 1;
    this.#trace(1, from, to, message);
    endpoint.deliver(() => endpoint.receive(message));
    this.#reportSnapshotOutcome(from, message, true);
  }

  #reportSnapshotOutcome(from: number, message: Message, ok: boolean): void {
    if (message.kind !== "snapshot") return;
    const late = !this.isHealed && !this.#mix.snapshotsReported;
    const delay = this.#randomDelayMs() + (late ? this.#random.below(REPORT_MS_MAX) : 0);
    this.#eventQueue.after(delay, () => {
      const endpoint = this.#endpoint(from);
      if (endpoint.peer !== message.from) return;
      endpoint.deliver?.(() => endpoint.snapshotEnded(message.to, ok));
    });
  }

  #prepare(from: number, message: Message): Message {
    let sent = message;
    // Without the commit hint, a removed leader can block the last peer that needs its vote. Treat
    // all hosts as upgraded before progress is required.
    const isOldVersion = this.#endpoint(from).old && !this.isHealed;
    if (isOldVersion && (message.kind === "vote-reply" || message.kind === "prevote-reply")) {
      const { committed: _, ...rest } = message;
      sent = rest;
    }
    if (this.#mix.codec) sent = decodeMessages(encodeMessages([sent]))[0] ?? sent;
    if (this.#mix.freezesMessages) freeze(sent);
    return sent;
  }

  #randomDelayMs(): number {
    const { delayMsMin, delayMsMean } = this.conditions;
    const fraction = (this.#random.below(1_000_000) + 1) / 1_000_001;
    return delayMsMin + Math.min(10 * delayMsMean, Math.floor(-Math.log(fraction) * delayMsMean));
  }

  /** Returns the number of the host with this peer ID, or -1 if there is none. */
  #findHostNumber(peer: PeerId): number {
    for (let number = 0; number < this.#hostCount; number += 1) {
      if (this.#endpoint(number).peer === peer) return number;
    }
    return -1;
  }

  #endpoint(host: number): Endpoint {
    return this.#endpoints[host] as Endpoint;
  }
}

function freeze(value: object): void {
  Object.freeze(value);
  for (const child of Object.values(value)) {
    if (typeof child !== "object" || child === null || child instanceof Uint8Array) continue;
    if (!Object.isFrozen(child)) freeze(child);
  }
}
