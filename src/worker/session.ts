/**
 * The agent's session with the leader. The agent can connect through any manager, and reconnects
 * whenever the session is lost.
 */
import { RoundTripMeter, replyTimeMs } from "../features/distance/model/round-trip.ts";
import { after, type Clock, monotonic } from "../lib/clock.ts";
import { errorMessage } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import { TimeoutMultiplier } from "../lib/timeout-multiplier.ts";
import { Timeouts } from "../lib/timeouts.ts";
import type { NodeDescription, NodeLoad } from "../model/node.ts";
import type { Channel } from "../wire/channel.ts";
import type { ToAgent, ToManager } from "../wire/session.ts";
import { dialRace } from "./dial-race.ts";
import { Heartbeats } from "./heartbeats.ts";
import {
  defaultHeartbeatMs,
  dialStaggerMs,
  handshakeRoundTrips,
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
  /** Connects to a manager. `timeoutFactor` multiplies the handshake timeout. */
  readonly connect: (address: string, timeoutFactor: number) => Promise<AgentChannel>;
  /** Returns the `host:port` of every currently known manager. */
  readonly managers: () => readonly string[];
  /**
   * Returns the `host:port` of this node. On a manager node, the agent tries the local manager
   * first.
   */
  readonly ownAddress: () => string;
  readonly hello: () => Extract<ToManager, { readonly kind: "hello" }>;
  /** Receives every message that the session does not handle itself. */
  readonly receive: (message: ToAgent) => void;
  readonly onState: (connected: boolean) => void;
  readonly onGoodbye: (reason: GoodbyeReason) => void;
  /** Returns the node load to send with a heartbeat, or null if there is nothing new to report. */
  readonly load: () => NodeLoad | null;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** The daemon's shared timeouts. If omitted, the session creates its own. */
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
  readonly #linkMultiplier = new TimeoutMultiplier();
  readonly #meter = new RoundTripMeter();
  /** The agent's last description. The session adds the round trip whenever it sends one. */
  #description: NodeDescription | null = null;
  /**
   * The managers whose connections have failed since the last welcome message, oldest failure
   * first.
   */
  readonly #failedAddresses = new Set<string>();
  #connection: Connection | null = null;
  #welcomed = false;
  #stopped = false;
  #isDialing = false;
  #redirectTarget: string | null = null;
  #redirectCount = 0;
  #backoffMs = 0;
  #heartbeatMs = defaultHeartbeatMs;
  /**
   * Multiplies all timeouts and delays according to the size of the swarm. It is kept after a
   * session ends, because the next leader serves the same number of nodes.
   */
  #swarmSizeFactor: number;
  #helloCount = 0;
  /** True if the description changed after the hello message. It is sent after the welcome message. */
  #isDescriptionUnsent = false;
  #problem: string | null = null;
  #cancelRetry: () => void = () => {};

  constructor(options: SessionOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
    this.#timeouts = options.timeouts ?? new Timeouts(options.clock);
    this.#swarmSizeFactor = this.#timeouts.minimumFactor;
  }

  get connected(): boolean {
    return this.#welcomed && !this.#needsConnection();
  }

  /** The error message if no manager is reachable, or null. */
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
    this.#disconnect("the agent is stopping");
  }

  /**
   * Sends a message to the leader. Without a session the message is dropped, because the next hello
   * message contains the full state. A node description is kept until the welcome message arrives.
   */
  send(message: ToManager): void {
    if (message.kind === "describe") {
      this.#description = message.description;
      this.#sendDescription();
    } else if (this.#welcomed) this.#connection?.channel.send(message);
  }

  /**
   * Closes the connection so that a new session starts. Use it for errors that the current session
   * cannot recover from.
   */
  restart(reason: string): void {
    this.#connection?.channel.close(reason);
  }

  /**
   * Returns true if there is no connection or its heartbeat reply is overdue. An overdue connection
   * is kept until another one is open, because it may still recover.
   */
  #needsConnection(): boolean {
    return !this.#stopped && (this.#connection?.heartbeats.isOverdue ?? true);
  }

  #sendDescription(): void {
    this.#isDescriptionUnsent = !this.#welcomed;
    if (!this.#welcomed || this.#description === null) return;
    const description = this.#withRoundTrip(this.#description);
    this.#connection?.channel.send({ kind: "describe", description });
  }

  #withRoundTrip(description: NodeDescription): NodeDescription {
    const roundTrip = this.#meter.current;
    return roundTrip === null ? description : { ...description, roundTrip };
  }

  #adaptiveTimeoutFactor(): number {
    return Math.max(this.#timeouts.patience, this.#linkMultiplier.factor);
  }

  /** Returns the multiplier for the handshake timeout and the welcome timeout. */
  #timeoutFactor(): number {
    const linkFactor = Math.min(this.#linkMultiplier.factor, linkDialMultiplierMax);
    const distanceSteps =
      (handshakeRoundTrips * replyTimeMs(this.#meter.current)) / welcomeTimeoutMs;
    return Math.max(this.#swarmSizeFactor, this.#timeouts.factor, linkFactor) + distanceSteps;
  }

  #dial(): void {
    if (this.#isDialing || !this.#needsConnection()) return;
    this.#isDialing = true;
    this.#cancelRetry();
    const addresses = this.#candidates();
    this.#redirectTarget = null;
    dialRace(addresses, {
      clock: this.#clock,
      connect: (address) => this.#options.connect(address, this.#timeoutFactor()),
      staggerMs:
        this.#swarmSizeFactor > 1
          ? slowDialStaggerMs * this.#swarmSizeFactor
          : this.#timeouts.scaled(dialStaggerMs),
      isNeeded: () => this.#needsConnection(),
    }).then(
      ({ address, channel }) => {
        this.#isDialing = false;
        if (this.#needsConnection()) this.#useConnection(address, channel);
        else channel.close("the agent no longer needs this connection");
      },
      (error: unknown) => {
        this.#isDialing = false;
        if (!this.#needsConnection()) return;
        const isFirstFailure = this.#problem === null;
        this.#problem = `no manager answers at ${addresses.join(", ")} (${errorMessage(error)}); tasks on this node keep running. If the manager addresses have changed, run \`docker swarm join\` with one of the new addresses`;
        if (isFirstFailure) this.#options.log.warn({}, this.#problem);
        this.#scheduleRetry();
      },
    );
  }

  /**
   * Returns the manager addresses in the order to try: the redirect target, the local manager, the
   * other managers in random order to spread the load, and finally the managers that failed.
   */
  #candidates(): readonly string[] {
    const { managers, ownAddress, random } = this.#options;
    const redirectTarget = this.#redirectTarget;
    // In a large swarm, dial only the redirect target. The leader has a queue of handshakes, so a
    // follower would always answer first.
    if (redirectTarget !== null && this.#swarmSizeFactor > 1) return [redirectTarget];
    const known = managers();
    const others = known.filter((address) => !this.#failedAddresses.has(address));
    const ordered = redirectTarget === null ? [] : [redirectTarget];
    if (others.includes(ownAddress())) ordered.push(ownAddress());
    while (others.length > 0) ordered.push(...others.splice(random.below(others.length), 1));
    const failed = [...this.#failedAddresses].filter((address) => known.includes(address));
    return [...new Set([...ordered, ...failed])];
  }

  #recordFailure(address: string): void {
    this.#failedAddresses.delete(address);
    this.#failedAddresses.add(address);
  }

  #useConnection(address: string, channel: AgentChannel): void {
    this.#disconnect("the agent moved to another connection");
    this.#problem = null;
    const welcomeMs = Math.round(welcomeTimeoutMs * this.#timeoutFactor());
    const connection: Connection = {
      address,
      channel,
      heartbeats: this.#createHeartbeats(address, channel),
      cancelWelcomeTimeout: this.#clock.wakeAt(after(this.#clock.now(), welcomeMs), () =>
        channel.close(`no welcome message received within ${welcomeMs} ms`),
      ),
    };
    this.#connection = connection;
    channel.onClose((reason) => {
      if (this.#connection !== connection) return;
      const hadSession = this.#welcomed;
      // In a large swarm, the dial to a dead manager would delay the next one by seconds.
      if (!hadSession || this.#swarmSizeFactor > 1) this.#recordFailure(address);
      this.#disconnect(reason);
      // A dial in progress schedules its own retry, which a step of the backoff would delay.
      if (!this.#isDialing) this.#scheduleRetry(hadSession);
    });
    channel.onMessage((message) => {
      if (this.#connection === connection) this.#handleMessage(connection, message);
    });
    this.#sendHello(channel);
  }

  #createHeartbeats(address: string, channel: AgentChannel): Heartbeats {
    return new Heartbeats({
      clock: this.#clock,
      timeouts: this.#timeouts,
      linkMultiplier: this.#linkMultiplier,
      meter: this.#meter,
      onRoundTripChange: () => this.#sendDescription(),
      send: (sequence) => {
        const load = this.#welcomed ? this.#options.load() : null;
        const timeoutMultiplier = this.#adaptiveTimeoutFactor();
        channel.send({
          kind: "heartbeat",
          sequence,
          ...(load !== null && { load, wallClockMs: this.#options.clock.now() }),
          ...(timeoutMultiplier > 1 && { patience: timeoutMultiplier }),
        });
      },
      onOverdue: () => {
        this.#recordFailure(address);
        this.#problem = null;
        this.#dial();
      },
      onAbandoned: (reason) => channel.close(reason),
    });
  }

  #sendHello(channel: AgentChannel): void {
    const hello = this.#options.hello();
    this.#description = hello.description;
    this.#isDescriptionUnsent = false;
    channel.send({
      ...hello,
      description: this.#withRoundTrip(hello.description),
      relayable: true,
      attempt: ++this.#helloCount,
      wallClockMs: this.#options.clock.now(),
      patience: this.#adaptiveTimeoutFactor(),
    });
  }

  #handleMessage(connection: Connection, message: ToAgent): void {
    const { channel, heartbeats } = connection;
    switch (message.kind) {
      case "accepted":
        connection.cancelWelcomeTimeout();
        heartbeats.restart(this.#heartbeatMs, this.#swarmSizeFactor);
        return;
      case "welcome":
        this.#welcomed = true;
        this.#backoffMs = 0;
        this.#redirectCount = 0;
        this.#failedAddresses.clear();
        this.#heartbeatMs = message.heartbeatMs;
        this.#swarmSizeFactor = 1;
        connection.cancelWelcomeTimeout();
        heartbeats.restart(this.#heartbeatMs, this.#swarmSizeFactor);
        if (this.#isDescriptionUnsent) this.#sendDescription();
        this.#options.onState(true);
        return;
      case "pace":
        this.#swarmSizeFactor = message.slowdown;
        heartbeats.restart(this.#heartbeatMs, this.#swarmSizeFactor);
        return;
      case "heartbeat-reply":
        heartbeats.noteReply(message.sequence, message.relayMs ?? 0);
        return;
      case "reopen":
        this.#markSessionLost();
        this.#sendHello(channel);
        return;
      case "goodbye":
        this.#redirectTarget = message.leader;
        this.#options.onGoodbye(message.reason);
        channel.close(`the manager closed the session: ${message.reason}`);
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
    this.#markSessionLost();
  }

  #markSessionLost(): void {
    if (!this.#welcomed) return;
    this.#welcomed = false;
    // A stopping manager redirects all its nodes at once. In a large swarm, delay the reconnection
    // instead of following the redirect immediately.
    if (this.#swarmSizeFactor > 1) this.#redirectCount = redirectsMax;
    this.#options.onState(false);
  }

  #scheduleRetry(hadSession = false): void {
    if (this.#stopped) return;
    this.#cancelRetry();
    const retryAt = after(this.#clock.now(), this.#nextRetryDelayMs(hadSession));
    this.#cancelRetry = this.#clock.wakeAt(retryAt, () => this.#dial());
  }

  /**
   * Returns the delay before the next connection attempt. The first attempt and redirects have no
   * delay. Later attempts use exponential backoff with jitter.
   */
  #nextRetryDelayMs(hadSession: boolean): number {
    if (this.#redirectTarget !== null && this.#redirectCount < redirectsMax) {
      this.#redirectCount++;
      return 0;
    }
    // Allow one more redirect after each delay, because it may point to a newly elected leader.
    this.#redirectCount = Math.min(this.#redirectCount, redirectsMax - 1);
    // In a large swarm, spread the handshakes evenly over time. Otherwise they would all time out
    // together.
    if (this.#swarmSizeFactor > 1) {
      // That time suffices for all nodes to reach one manager. A lost manager had only its share.
      const isShared = hadSession && this.#redirectTarget === null;
      const shares = isShared ? Math.max(1, this.#options.managers().length) : 1;
      return this.#options.random.below(
        Math.ceil((reconnectMsMax * this.#swarmSizeFactor) / shares),
      );
    }
    const halfBackoffMs = this.#backoffMs / 2;
    this.#backoffMs = Math.min(Math.max(this.#backoffMs * 2, reconnectMsMin), reconnectMsMax);
    return halfBackoffMs === 0 ? 0 : halfBackoffMs + this.#options.random.below(halfBackoffMs);
  }
}
