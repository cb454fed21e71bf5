/** The agent's session with the leading manager, opened again whenever it is lost. */
import { after, type Clock } from "../lib/clock.ts";
import { messageOf } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { NodeLoad } from "../model/node.ts";
import type { Channel } from "../wire/channel.ts";
import type { ToAgent, ToManager } from "../wire/session.ts";
import {
  dialStaggerMs,
  reconnectMsMax,
  reconnectMsMin,
  redirectsMax,
  slowDialStaggerMs,
  welcomeTimeoutMs,
} from "./limits.ts";

export type AgentChannel = Channel<ToManager, ToAgent>;
export type GoodbyeReason = Extract<ToAgent, { readonly kind: "goodbye" }>["reason"];

export interface SessionOptions {
  /** `slowdown` is the factor on the time that the handshake may take. */
  readonly connect: (address: string, slowdown: number) => Promise<AgentChannel>;
  /** `host:port` of every manager that is known now. */
  readonly managers: () => readonly string[];
  readonly hello: () => ToManager;
  /** After the welcome, every other message. */
  readonly receive: (message: ToAgent) => void;
  readonly onState: (connected: boolean) => void;
  readonly onGoodbye: (reason: GoodbyeReason) => void;
  /** Null while there is nothing new to tell. */
  readonly load: () => NodeLoad | null;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** The daemon's `--slowdown`. Absent: 1. */
  readonly slowdown?: number | undefined;
}

export class Session {
  readonly #options: SessionOptions;
  #channel: AgentChannel | null = null;
  #welcomed = false;
  #stopped = false;
  #preferred: string | null = null;
  #redirects = 0;
  #waitMs = 0;
  #heartbeatMs = 0;
  /** The factor on all waits. It outlives its session, because the next leader has as many nodes. */
  #slowdown: number;
  #heartbeat = 0;
  #answered = 0;
  #problem: string | null = null;
  #cancelTimer: () => void = () => {};

  constructor(options: SessionOptions) {
    this.#options = options;
    this.#slowdown = options.slowdown ?? 1;
  }

  get connected(): boolean {
    return this.#welcomed;
  }

  /** Why there is no session, where no manager could be reached at all. */
  get problem(): string | null {
    return this.#problem;
  }

  start(): void {
    this.#dial();
  }

  stop(): void {
    this.#stopped = true;
    this.#cancelTimer();
    const channel = this.#channel;
    this.#channel = null;
    this.#welcomed = false;
    channel?.close("the agent stops");
  }

  /** Dropped while there is no session: the next hello carries all that matters. */
  send(message: ToManager): void {
    if (this.#welcomed) this.#channel?.send(message);
  }

  /** Says hello anew: something that cannot be mended within this session. */
  restart(reason: string): void {
    this.#channel?.close(reason);
  }

  #dial(): void {
    const addresses = this.#candidates();
    this.#preferred = null;
    this.#race(addresses).then(
      (channel) => {
        if (this.#stopped) channel.close("the agent stops");
        else this.#opened(channel);
      },
      (error: unknown) => {
        const isNews = this.#problem === null;
        this.#problem = `no manager answers at ${addresses.join(", ")} (${messageOf(error)}); what runs here goes on. If the managers have other addresses now, run \`docker swarm join\` with one of them`;
        if (isNews) this.#options.log.warn({}, this.#problem);
        this.#again();
      },
    );
  }

  /** The one we were sent to first, then the others in chance order, so that agents spread over managers. */
  #candidates(): readonly string[] {
    const { managers, random } = this.#options;
    const preferred = this.#preferred;
    // A leader with a queue of handshakes would lose every race against its followers.
    if (preferred !== null && this.#slowdown > 1) return [preferred];
    const others = managers().filter((address) => address !== preferred);
    const mixed: string[] = [];
    while (others.length > 0) {
      mixed.push(...others.splice(random.below(others.length), 1));
    }
    return preferred === null ? mixed : [preferred, ...mixed];
  }

  /** The first channel that opens; each further address is dialled when those before are slow or failed. */
  #race(addresses: readonly string[]): Promise<AgentChannel> {
    const { clock, connect } = this.#options;
    const staggerMs = this.#slowdown > 1 ? slowDialStaggerMs * this.#slowdown : dialStaggerMs;
    return new Promise((resolve, reject) => {
      let at = 0;
      let open = 0;
      let settled = false;
      let cancel: () => void = () => {};
      let lastError: unknown = new Error("no manager is known");
      const next = () => {
        cancel();
        if (settled) return;
        const address = addresses[at++];
        if (address === undefined) {
          if (open > 0) return;
          settled = true;
          return reject(lastError);
        }
        open++;
        cancel = clock.wakeAt(after(clock.now(), staggerMs), next);
        connect(address, this.#slowdown).then(
          (channel) => {
            if (settled) return channel.close("another manager was quicker");
            settled = true;
            cancel();
            resolve(channel);
          },
          (error: unknown) => {
            open--;
            lastError = error;
            next();
          },
        );
      };
      next();
    });
  }

  #opened(channel: AgentChannel): void {
    const { clock, hello, log } = this.#options;
    this.#channel = channel;
    this.#problem = null;
    this.#welcomed = false;
    if (this.#slowdown > 1) channel.stopPings?.();
    const welcomeMs = welcomeTimeoutMs * this.#slowdown;
    this.#cancelTimer = clock.wakeAt(after(clock.now(), welcomeMs), () =>
      channel.close(`no welcome in ${welcomeMs} ms`),
    );
    channel.onClose((reason) => {
      if (this.#channel !== channel) return;
      log.info({ reason }, "session ended");
      this.#channel = null;
      this.#cancelTimer();
      this.#lost();
      this.#again();
    });
    channel.onMessage((message) => {
      if (this.#channel === channel) this.#take(channel, message);
    });
    channel.send(hello());
  }

  #take(channel: AgentChannel, message: ToAgent): void {
    switch (message.kind) {
      case "welcome":
        this.#welcomed = true;
        this.#waitMs = 0;
        this.#redirects = 0;
        this.#heartbeatMs = message.heartbeatMs;
        this.#slowdown = 1;
        this.#heartbeat = 0;
        this.#answered = 0;
        this.#cancelTimer();
        this.#beat(channel, message.heartbeatMs);
        this.#options.onState(true);
        return;
      case "pace":
        this.#slowdown = message.slowdown;
        // This message is as good a sign of life as the answer that may be under way.
        this.#answered = this.#heartbeat;
        this.#cancelTimer();
        channel.stopPings?.();
        this.#beat(channel, this.#heartbeatMs * this.#slowdown);
        return;
      case "heartbeat-reply":
        this.#answered = Math.max(this.#answered, message.sequence);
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

  /**
   * A heartbeat each period; one that has no answer when the next is due ends the session. In a large cluster it has two periods,
   * because thousands of new sessions would be the end of a leader that is only late.
   */
  #beat(channel: AgentChannel, periodMs: number): void {
    if (this.#channel !== channel) return;
    const periods = this.#slowdown > 1 ? 2 : 1;
    if (this.#heartbeat - this.#answered >= periods) {
      channel.close(`heartbeat ${this.#answered + 1} was not answered in ${periods * periodMs} ms`);
      return;
    }
    const { clock } = this.#options;
    const load = this.#options.load();
    const sequence = ++this.#heartbeat;
    channel.send({ kind: "heartbeat", sequence, ...(load !== null && { load }) });
    this.#cancelTimer = clock.wakeAt(after(clock.now(), periodMs), () =>
      this.#beat(channel, periodMs),
    );
  }

  #lost(): void {
    if (!this.#welcomed) return;
    this.#welcomed = false;
    // A leader that steps down redirects all its nodes at the same moment.
    if (this.#slowdown > 1) this.#redirects = redirectsMax;
    this.#options.onState(false);
  }

  #again(): void {
    if (this.#stopped) return;
    const { clock } = this.#options;
    this.#cancelTimer = clock.wakeAt(after(clock.now(), this.#nextWaitMs()), () => this.#dial());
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
    if (this.#slowdown > 1) return this.#options.random.below(reconnectMsMax * this.#slowdown);
    const half = this.#waitMs / 2;
    this.#waitMs = Math.min(Math.max(this.#waitMs * 2, reconnectMsMin), reconnectMsMax);
    return half === 0 ? 0 : half + this.#options.random.below(half);
  }
}
