/**
 * Manages the agents' connections to this manager. The router passes each session to the leader's
 * dispatcher, in this process or over the relay connection, and keeps the connection open when the
 * leader changes.
 */
import { after, type Clock, type InstantMs, monotonic } from "../../lib/clock.ts";
import type { Channel } from "../../wire/channel.ts";
import type { RelayedPeer } from "../../wire/relay.ts";
import type { ToAgent, ToManager } from "../../wire/session.ts";
import { helloTimeoutMs } from "../dispatcher/limits.ts";
import { type AgentChannel, isMessage } from "../dispatcher/session.ts";
import { openingSessionsMax, routeWaitMs, unresponsiveMs } from "./limits.ts";

/** A route to the leader's dispatcher. */
export interface Route {
  /** The time since the route was last known to work. */
  readonly silentMs: number;
  /** The round trip to the leader. It is absent on the leader itself. */
  readonly roundTripMs?: number;
  open(peer: RelayedPeer): Channel<ToManager, ToAgent>;
}

export interface SessionRouterOptions {
  readonly clock: Clock;
  /** Returns the current factor for the router's timeouts. */
  readonly factor: () => number;
  /** Returns the leader's `host:port`, if it is known. */
  readonly leaderAddress: () => string | null;
}

interface Connection {
  readonly channel: AgentChannel;
  readonly peer: RelayedPeer;
  /**
   * True if the agent handles `accepted` and `reopen`. Agents of earlier releases do not, and are
   * redirected to the leader.
   */
  isRelayable: boolean;
  /** Null until the hello was passed to a route. */
  upstream: Channel<ToManager, ToAgent> | null;
  isWelcomed: boolean;
  /** Set while the router waits for a hello. */
  cancelHelloTimeout: (() => void) | null;
}

export class SessionRouter {
  readonly #options: SessionRouterOptions;
  readonly #clock: Clock;
  readonly #connections = new Set<Connection>();
  /**
   * The hellos that are waiting, oldest first. They wait for a route, or until fewer than
   * `openingSessionsMax` sessions are being opened.
   */
  readonly #pendingHellos = new Map<Connection, ToManager>();
  /** Connections whose hello the leader has not answered yet. */
  readonly #opening = new Set<Connection>();
  #route: Route | null = null;
  #isLocal = false;
  /** Without a route, connections are kept until this time. */
  #waitUntil = 0 as InstantMs;
  #isProcessingHellos = false;

  constructor(options: SessionRouterOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
  }

  accept(channel: AgentChannel, peer: RelayedPeer): void {
    const connection: Connection = {
      channel,
      peer,
      isRelayable: false,
      upstream: null,
      isWelcomed: false,
      cancelHelloTimeout: null,
    };
    this.#connections.add(connection);
    this.#expectHello(connection);
    channel.onClose((reason) => this.#close(connection, reason));
    channel.onMessage((message) => this.#onAgentMessage(connection, message));
  }

  /**
   * Sets the route, and asks the agents on the previous route for a new hello. Call it
   * periodically, because it also redirects agents that have waited too long for a route.
   */
  setRoute(route: Route | null, isLocal: boolean): void {
    if (route !== this.#route) {
      this.#route = route;
      this.#isLocal = isLocal;
      this.#waitUntil = after(this.#clock.now(), routeWaitMs * this.#options.factor());
      const routed = [...this.#connections].filter(({ upstream }) => upstream !== null);
      for (const connection of routed) this.#reopen(connection);
    }
    this.#processPendingHellos();
  }

  /** Redirects all agents, and those that connect later, until a route is set. */
  redirectAll(): void {
    this.#route = null;
    this.#waitUntil = 0 as InstantMs;
    for (const connection of this.#connections) this.#redirect(connection);
  }

  #expectHello(connection: Connection): void {
    const waitMs = Math.round(helloTimeoutMs * this.#options.factor());
    connection.cancelHelloTimeout = this.#clock.wakeAt(after(this.#clock.now(), waitMs), () =>
      this.#close(connection, `no hello within ${waitMs} ms`),
    );
  }

  #onAgentMessage(connection: Connection, message: ToManager): void {
    if (!this.#connections.has(connection)) return;
    if (!isMessage(message)) {
      this.#close(connection, "a message must be an object with a kind");
    } else if (message.kind === "hello" && connection.cancelHelloTimeout !== null) {
      this.#onHello(connection, message);
    } else if (connection.cancelHelloTimeout !== null && !connection.isRelayable) {
      this.#close(connection, `the first message must be hello, not ${String(message.kind)}`);
    } else {
      if (message.kind === "heartbeat" && this.#isResponsive()) {
        const relayMs = this.#route?.roundTripMs ?? 0;
        const reply = { kind: "heartbeat-reply", sequence: message.sequence } as const;
        connection.channel.send(relayMs > 0 ? { ...reply, relayMs } : reply);
      }
      // Drop other messages before the welcome. They belong to the previous session, and the hello
      // repeats their content.
      if (connection.isWelcomed) connection.upstream?.send(message);
    }
  }

  /**
   * Returns whether to answer heartbeats. A reply shows the agent that this manager is alive and in
   * contact with the leader.
   */
  #isResponsive(): boolean {
    return this.#route !== null && this.#route.silentMs < unresponsiveMs * this.#options.factor();
  }

  #onHello(connection: Connection, hello: Extract<ToManager, { readonly kind: "hello" }>): void {
    connection.cancelHelloTimeout?.();
    connection.cancelHelloTimeout = null;
    const isFirst = !connection.isRelayable;
    connection.isRelayable = hello.relayable === true;
    if (!connection.isRelayable) {
      if (this.#route !== null && this.#isLocal) this.#open(connection, hello, this.#route);
      else this.#redirect(connection);
      return;
    }
    if (isFirst) connection.channel.send({ kind: "accepted" });
    if (this.#connections.has(connection)) this.#pendingHellos.set(connection, hello);
    this.#processPendingHellos();
  }

  /** Passes waiting hellos to the route, or redirects their agents if there is no route in time. */
  #processPendingHellos(): void {
    if (this.#isProcessingHellos) return;
    this.#isProcessingHellos = true;
    for (const [connection, hello] of this.#pendingHellos) {
      if (this.#route === null) {
        if (this.#clock.now() < this.#waitUntil) break;
        this.#redirect(connection);
      } else if (this.#opening.size < openingSessionsMax) {
        this.#pendingHellos.delete(connection);
        this.#opening.add(connection);
        this.#open(connection, hello, this.#route);
      } else break;
    }
    this.#isProcessingHellos = false;
  }

  #open(connection: Connection, hello: ToManager, route: Route): void {
    const upstream = route.open(connection.peer);
    connection.upstream = upstream;
    upstream.onMessage((message) => {
      if (message.kind === "welcome") connection.isWelcomed = true;
      if (message.kind !== "heartbeat-reply") connection.channel.send(message);
      if (this.#opening.delete(connection)) this.#processPendingHellos();
    });
    upstream.onClose((reason) => {
      if (connection.upstream === upstream) this.#close(connection, reason);
    });
    upstream.send(hello);
  }

  #reopen(connection: Connection): void {
    if (!connection.isRelayable) {
      this.#redirect(connection);
      return;
    }
    this.#detach(connection, "the route to the leader changed");
    this.#expectHello(connection);
    connection.channel.send({ kind: "reopen" });
  }

  #redirect(connection: Connection): void {
    const leader = this.#options.leaderAddress();
    connection.channel.send({ kind: "goodbye", reason: "not-leader", leader });
    this.#close(connection, "not the leader");
  }

  #detach(connection: Connection, reason: string): void {
    const { upstream } = connection;
    connection.upstream = null;
    connection.isWelcomed = false;
    this.#opening.delete(connection);
    upstream?.close(reason);
  }

  #close(connection: Connection, reason: string): void {
    if (!this.#connections.delete(connection)) return;
    connection.cancelHelloTimeout?.();
    this.#pendingHellos.delete(connection);
    this.#detach(connection, reason);
    connection.channel.close(reason);
    this.#processPendingHellos();
  }
}
