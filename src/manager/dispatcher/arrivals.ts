/**
 * Tracks connections that are not sessions yet. It enforces the hello timeout and detects two hosts
 * with the same node ID.
 */
import { after, type Clock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { Timeouts } from "../../lib/timeouts.ts";
import type { ToManager } from "../../wire/session.ts";
import { duplicateCheckMs, helloTimeoutMs } from "./limits.ts";
import type { AgentChannel, Session, SessionPeer } from "./session.ts";

export type Hello = Extract<ToManager, { readonly kind: "hello" }>;

export interface ArrivalsOptions {
  readonly clock: Clock;
  readonly log: Log;
  /** Returns the node's current session, if any. */
  readonly getSession: (nodeId: string) => Session | undefined;
  /** Notifies the second host that it is a duplicate, and closes its connection. */
  readonly refuseDuplicate: (channel: AgentChannel) => void;
}

export class Arrivals {
  readonly #options: ArrivalsOptions;
  /** The function that cancels each pending connection's timer. */
  readonly #pending = new Map<AgentChannel, () => void>();

  constructor(options: ArrivalsOptions) {
    this.#options = options;
  }

  add(channel: AgentChannel, timeouts: Timeouts): void {
    const waitMs = timeouts.scaled(helloTimeoutMs);
    this.#wait(channel, waitMs, () => channel.close(`no hello within ${waitMs} ms`));
  }

  /** Stops tracking a connection. Returns true if it was pending. */
  remove(channel: AgentChannel): boolean {
    this.#pending.get(channel)?.();
    return this.#pending.delete(channel);
  }

  /** Stops tracking all pending connections and returns them. */
  removeAll(): readonly AgentChannel[] {
    const channels = [...this.#pending.keys()];
    for (const channel of channels) this.remove(channel);
    return channels;
  }

  /**
   * Handles a connection's first message. Returns null if it is not a hello or the connection is
   * not pending.
   */
  takeHello(channel: AgentChannel, message: ToManager): Hello | null {
    if (!this.remove(channel)) return null;
    if (message.kind === "hello") return message;
    channel.close(`the first message must be hello, not ${String(message.kind)}`);
    return null;
  }

  /**
   * Opens the session immediately, unless another process has a session for the same node. In that
   * case, it waits for a message on the existing session. If none arrives, the old daemon is gone
   * and the new session is opened. If one arrives, the new host is a clone and is rejected.
   */
  admit(channel: AgentChannel, peer: SessionPeer, hello: Hello, openSession: () => void): void {
    const { log, getSession, refuseDuplicate } = this.#options;
    const existing = getSession(peer.nodeId);
    if (existing === undefined || existing.instance === hello.instance) {
      const isOutdated = (hello.attempt ?? 0) < (existing?.attempt ?? 0);
      if (isOutdated) channel.close("the agent has opened a newer session");
      else openSession();
      return;
    }
    // The next regular heartbeat would arrive too late, so request one now.
    if (existing.scale > 1) existing.channel.send({ kind: "pace", slowdown: existing.scale });
    const messageAt = existing.lastMessageAt;
    this.#wait(channel, duplicateCheckMs, () => {
      const isAlive = getSession(peer.nodeId) === existing && existing.lastMessageAt > messageAt;
      if (!isAlive) {
        openSession();
        return;
      }
      log.warn({ nodeId: peer.nodeId, address: peer.address }, "two hosts have the same node ID");
      refuseDuplicate(channel);
    });
  }

  #wait(channel: AgentChannel, ms: number, onTimeout: () => void): void {
    const { clock } = this.#options;
    const cancel = clock.wakeAt(after(clock.now(), ms), () => {
      this.#pending.delete(channel);
      onTimeout();
    });
    this.#pending.set(channel, cancel);
  }
}
