/** The agent's session with the leader, through any manager. It is opened again whenever it is lost. */
import { after, type Clock, monotonic } from "../lib/clock.ts";
import { errorMessage } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import { TimeoutMultiplier } from "../lib/timeout-multiplier.ts";
import { Timeouts } from "../lib/timeouts.ts";
import type { NodeLoad } from "../model/node.ts";
import type { Channel } from "../wire/channel.ts";
import type { ToAgent, ToManager } from "../wire/session.ts";
import { dialRace } from "./dial-race.ts";
import { Heartbeats } from "./heartbeats.ts";
import {
  defaultHeartbeatMs,
  dialStaggerMs,
  linkDialMultiplierMax,
  reconnectMsMax,
  reconnectMsMin,
  redirectsMax,
  slowDialStaggerMs,
  welcomeTimeoutMs,
} from "./limits.ts";

export type AgentChannel = Channel<ToManager, ToAgent>;
export type GoodbyeReason = Extract<ToAgent, { readonly kind: "goodbye" }>["reason"];

export interface SessionOptions {
  /** `timeoutFactor` scales the time that the handshake may take. */
  readonly connect: (address: string, timeoutFactor: number) => Promise<AgentChannel>;
  /** `host:port` of every manager that is known now. */
  readonly managers: () => readonly string[];
  /** `host:port` of this node. A manager's agent tries its own manager first. */
  readonly ownAddress: () => string;
  readonly hello: () => Extract<ToManager, { readonly kind: "hello" }>;
  /** After the welcome, every other message. */
  readonly receive: (message: ToAgent) => void;
  readonly onState: (connected: boolean) => void;
  readonly onGoodbye: (reason: GoodbyeReason) => void;
  /** Null while there is nothing new to tell. */
  readonly load: () => NodeLoad | null;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** The daemon's timeouts. Absent: the session has its own. */
  readonly timeouts?: Timeouts | undefined;
}

interface Connection {
  readonly address: string;
  readonly channel: AgentChannel;
  readonly heartbeats: Heartbeats;
  cancelWelcomeTimeout: () => void;
}

export class Session {
  readonly #options: SessionOptions;
  readonly #clock: Clock;
  readonly #timeouts: Timeouts;
  readonly #link = new TimeoutMultiplier();
  /** Managers that failed this agent since its last welcome, least recent first. */
  readonly #failed = new Set<string>();
  #connection: Connection | null = null;
  #welcomed = false;
  #stopped = false;
  #isDialing = false;
  #preferred: string | null = null;
  #redirects = 0;
  #waitMs = 0;
  #heartbeatMs = defaultHeartbeatMs;
  /** The factor for the swarm's size on all waits. It outlives its session, because the next leader has as many nodes. */
  #scale: number;
  #hellos = 0;
  /** A description that changed after the hello. */
  #unsentDescription: ToManager | null = null;
  #problem: string | null = null;
  #cancelRetry: () => void = () => {};

  constructor(options: SessionOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
    this.#timeouts = options.timeouts ?? new Timeouts(options.clock);
    this.#scale = this.#timeouts.floor;
  }

  get connected(): boolean {
    return this.#welcomed && !this.#needsConnection();
  }

  /** Why there is no session, where no manager could be reached at all. */
  get problem(): string | null {
    return this.#needsConnection() ? this.#problem : null;
  }

  start(): void {
    this.#dial();
  }

  stop(): void {
    this.#stopped = true;
    this.#welcomed = false;
    this.#cancelRetry();
    this.#disconnect("the agent stops");
  }

  /** Dropped while there is no session: the next hello carries all that matters. */
  send(message: ToManager): void {
    if (this.#welcomed) this.#connection?.channel.send(message);
    else if (message.kind === "describe") this.#unsentDescription = message;
  }

  /** Says hello anew: something that cannot be mended within this session. */
  restart(reason: string): void {
    this.#connection?.channel.close(reason);
  }

  /** A connection whose reply is overdue is kept until another one is open, because it may still recover. */
  #needsConnection(): boolean {
    return !this.#stopped && (this.#connection?.heartbeats.isOverdue ?? true);
  }

  #patience(): number {
    return Math.max(this.#timeouts.patience, this.#link.factor);
  }

  /** The factor on the timeouts of the handshake and of the welcome. */
  #timeoutFactor(): number {
    const ofLink = Math.min(this.#link.factor, linkDialMultiplierMax);
    return Math.max(this.#scale, this.#timeouts.factor, ofLink);
  }

  #dial(): void {
    if (this.#isDialing || !this.#needsConnection()) return;
    this.#isDialing = true;
    this.#cancelRetry();
    const addresses = this.#candidates();
    this.#preferred = null;
    dialRace(addresses, {
      clock: this.#clock,
      connect: (address) => this.#options.connect(address, this.#timeoutFactor()),
      staggerMs:
        this.#scale > 1 ? slowDialStaggerMs * this.#scale : this.#timeouts.scaled(dialStaggerMs),
      isNeeded: () => this.#needsConnection(),
    }).then(
      ({ address, channel }) => {
        this.#isDialing = false;
        if (this.#needsConnection()) this.#adopt(address, channel);
        else channel.close("the agent no longer needs this connection");
      },
      (error: unknown) => {
        this.#isDialing = false;
        if (!this.#needsConnection()) return;
        const isNews = this.#problem === null;
        this.#problem = `no manager answers at ${addresses.join(", ")} (${errorMessage(error)}); what runs here goes on. If the managers have other addresses now, run \`docker swarm join\` with one of them`;
        if (isNews) this.#options.log.warn({}, this.#problem);
        this.#retry();
      },
    );
  }

  /** The redirect's target, this node's own manager, the others in random order so that agents spread, and last those that failed. */
  #candidates(): readonly string[] {
    const { managers, ownAddress, random } = this.#options;
    const preferred = this.#preferred;
    // A leader with a queue of handshakes would lose every race against its followers.
    if (preferred !== null && this.#scale > 1) return [preferred];
    const known = managers();
    const others = known.filter((address) => !this.#failed.has(address));
    const ordered = preferred === null ? [] : [preferred];
    if (others.includes(ownAddress())) ordered.push(ownAddress());
    while (others.length > 0) ordered.push(...others.splice(random.below(others.length), 1));
    const failed = [...this.#failed].filter((address) => known.includes(address));
    return [...new Set([...ordered, ...failed])];
  }

  #noteFailure(address: string): void {
    this.#failed.delete(address);
    this.#failed.add(address);
  }

  #adopt(address: string, channel: AgentChannel): void {
    this.#disconnect("the agent moved to another connection");
    this.#problem = null;
    const welcomeMs = Math.round(welcomeTimeoutMs * this.#timeoutFactor());
    const connection: Connection = {
      address,
      channel,
      heartbeats: this.#heartbeatsOn(address, channel),
      cancelWelcomeTimeout: this.#clock.wakeAt(after(this.#clock.now(), welcomeMs), () =>
        channel.close(`no welcome in ${welcomeMs} ms`),
      ),
    };
    this.#connection = connection;
    channel.onClose((reason) => {
      if (this.#connection !== connection) return;
      if (!this.#welcomed) this.#noteFailure(address);
      this.#disconnect(reason);
      this.#retry();
    });
    channel.onMessage((message) => {
      if (this.#connection === connection) this.#take(connection, message);
    });
    this.#sayHello(channel);
  }

  #heartbeatsOn(address: string, channel: AgentChannel): Heartbeats {
    return new Heartbeats({
      clock: this.#clock,
      timeouts: this.#timeouts,
      link: this.#link,
      send: (sequence) => {
        const load = this.#welcomed ? this.#options.load() : null;
        const patience = this.#patience();
        channel.send({
          kind: "heartbeat",
          sequence,
          ...(load !== null && { load }),
          ...(patience > 1 && { patience }),
        });
      },
      onOverdue: () => {
        this.#noteFailure(address);
        this.#problem = null;
        this.#dial();
      },
      onAbandoned: (reason) => channel.close(reason),
    });
  }

  #sayHello(channel: AgentChannel): void {
    this.#unsentDescription = null;
    channel.send({
      ...this.#options.hello(),
      relayable: true,
      attempt: ++this.#hellos,
      patience: this.#patience(),
    });
  }

  #take(connection: Connection, message: ToAgent): void {
    const { channel, heartbeats } = connection;
    switch (message.kind) {
      case "accepted":
        connection.cancelWelcomeTimeout();
        heartbeats.restart(this.#heartbeatMs, this.#scale);
        return;
      case "welcome":
        this.#welcomed = true;
        this.#waitMs = 0;
        this.#redirects = 0;
        this.#failed.clear();
        this.#heartbeatMs = message.heartbeatMs;
        this.#scale = 1;
        connection.cancelWelcomeTimeout();
        heartbeats.restart(this.#heartbeatMs, this.#scale);
        if (this.#unsentDescription !== null) channel.send(this.#unsentDescription);
        this.#options.onState(true);
        return;
      case "pace":
        this.#scale = message.slowdown;
        heartbeats.restart(this.#heartbeatMs, this.#scale);
        return;
      case "heartbeat-reply":
        heartbeats.noteReply(message.sequence);
        return;
      case "reopen":
        this.#lost();
        this.#sayHello(channel);
        return;
      case "goodbye":
        this.#preferred = message.leader;
        this.#options.onGoodbye(message.reason);
        channel.close(`the manager said goodbye: ${message.reason}`);
        return;
      default:
        this.#options.receive(message);
        return;
    }
  }

  #disconnect(reason: string): void {
    const connection = this.#connection;
    if (connection === null) return;
    this.#connection = null;
    connection.cancelWelcomeTimeout();
    connection.heartbeats.stop();
    connection.channel.close(reason);
    if (!this.#stopped) this.#options.log.info({ reason }, "session ended");
    this.#lost();
  }

  #lost(): void {
    if (!this.#welcomed) return;
    this.#welcomed = false;
    // A manager that stops redirects all its nodes at the same moment.
    if (this.#scale > 1) this.#redirects = redirectsMax;
    this.#options.onState(false);
  }

  #retry(): void {
    if (this.#stopped) return;
    this.#cancelRetry();
    const at = after(this.#clock.now(), this.#nextWaitMs());
    this.#cancelRetry = this.#clock.wakeAt(at, () => this.#dial());
  }

  /** No wait for the first try and for a redirect, else a growing one, half of it by chance. */
  #nextWaitMs(): number {
    if (this.#preferred !== null && this.#redirects < redirectsMax) {
      this.#redirects++;
      return 0;
    }
    // One more redirect is followed after each wait: it may name a leader that was just elected.
    this.#redirects = Math.min(this.#redirects, redirectsMax - 1);
    // The handshakes of a large cluster are spread evenly, or they would all time out together.
    if (this.#scale > 1) return this.#options.random.below(reconnectMsMax * this.#scale);
    const half = this.#waitMs / 2;
    this.#waitMs = Math.min(Math.max(this.#waitMs * 2, reconnectMsMin), reconnectMsMax);
    return half === 0 ? 0 : half + this.#options.random.below(half);
  }
}
