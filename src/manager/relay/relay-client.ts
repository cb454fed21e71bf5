/**
 * A follower's relay connection to the current leader. It is opened before any node needs it, and
 * reopened whenever it is lost.
 */
import { after, type Clock, type InstantMs, monotonic } from "../../lib/clock.ts";
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { ToAgent, ToManager } from "../../wire/session.ts";
import { redialMs } from "./limits.ts";
import { Multiplexer, type RelayChannel } from "./multiplexer.ts";

export type LeaderConnection = Multiplexer<ToManager, ToAgent>;

export interface RelayClientOptions {
  readonly clock: Clock;
  readonly log: Log;
  /** Rejects with ShoalError("not-found") if the manager at `address` has no relay endpoint. */
  readonly dial: (address: string) => Promise<RelayChannel>;
  readonly silenceMs: () => number;
  /** Called when `connection` or `isUnsupported` has changed. */
  readonly onChange: () => void;
}

export interface Leader {
  readonly address: string;
  readonly term: number;
}

export class RelayClient {
  readonly #options: RelayClientOptions;
  readonly #clock: Clock;
  #leader: Leader | null = null;
  #connection: LeaderConnection | null = null;
  #state: "idle" | "dialing" | "ready" | "unsupported" = "idle";
  #nextDialAt = 0 as InstantMs;

  constructor(options: RelayClientOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
  }

  /** Null until the leader has accepted the connection. */
  get connection(): LeaderConnection | null {
    return this.#state === "ready" ? this.#connection : null;
  }

  /** True if the leader runs an earlier release, so that nodes must connect to it directly. */
  get isUnsupported(): boolean {
    return this.#state === "unsupported";
  }

  /**
   * Connects to `leader` if necessary. Call it periodically. An open connection is kept while Raft
   * knows no leader, because on a lossy link Raft's connection can break although the leader is
   * unchanged.
   */
  follow(leader: Leader | null): void {
    if (leader === null) return;
    if (leader.address !== this.#leader?.address || leader.term !== this.#leader.term) {
      this.disconnect("the swarm has another leader");
      this.#leader = leader;
    }
    if (this.#state === "idle" && this.#clock.now() >= this.#nextDialAt) this.#dial(this.#leader);
  }

  disconnect(reason: string): void {
    this.#leader = null;
    this.#state = "idle";
    this.#nextDialAt = 0 as InstantMs;
    this.#connection?.close(reason);
  }

  #dial(leader: Leader): void {
    const { dial, log, onChange } = this.#options;
    this.#state = "dialing";
    this.#nextDialAt = after(this.#clock.now(), redialMs);
    dial(leader.address).then(
      (channel) => {
        if (this.#leader === leader) this.#startConnection(channel);
        else channel.close("the swarm has another leader");
      },
      (error: unknown) => {
        if (this.#leader !== leader) return;
        log.debug({ address: leader.address, error: errorMessage(error) }, "relay dial failed");
        const isEarlierRelease = error instanceof ShoalError && error.code === "not-found";
        this.#state = isEarlierRelease ? "unsupported" : "idle";
        onChange();
      },
    );
  }

  #startConnection(channel: RelayChannel): void {
    const { clock, log, silenceMs, onChange } = this.#options;
    this.#connection = new Multiplexer({
      channel,
      clock,
      silenceMs,
      onReady: () => {
        this.#state = "ready";
        onChange();
      },
      onClose: (reason) => {
        if (this.#state === "ready") log.info({ reason }, "relay connection to the leader closed");
        this.#connection = null;
        this.#state = "idle";
        onChange();
      },
    });
    this.#connection.start();
  }
}
