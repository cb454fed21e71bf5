/** Connections that are no sessions yet: each says hello in time, and two machines that are the same node are told apart. */
import { after, type Clock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { Timeouts } from "../../lib/timeouts.ts";
import type { ToManager } from "../../wire/session.ts";
import { duplicateCheckMs, helloTimeoutMs } from "./limits.ts";
import type { AgentChannel, Session, SessionPeer } from "./session.ts";

export type Hello = Extract<ToManager, { readonly kind: "hello" }>;

export interface ArrivalsParts {
  readonly clock: Clock;
  readonly log: Log;
  /** The session that a node has. */
  readonly sessionOf: (nodeId: string) => Session | undefined;
  /** Tells the second machine that it is a copy, and closes its connection. */
  readonly refuseDuplicate: (channel: AgentChannel) => void;
}

export class Arrivals {
  readonly #parts: ArrivalsParts;
  /** Each with the function that cancels what it is waited for. */
  readonly #waiting = new Map<AgentChannel, () => void>();

  constructor(parts: ArrivalsParts) {
    this.#parts = parts;
  }

  add(channel: AgentChannel, timeouts: Timeouts): void {
    const waitMs = timeouts.scaled(helloTimeoutMs);
    this.#wait(channel, waitMs, () => channel.close(`no hello within ${waitMs} ms`));
  }

  /** True when it was waited for. */
  remove(channel: AgentChannel): boolean {
    this.#waiting.get(channel)?.();
    return this.#waiting.delete(channel);
  }

  /** Answers all, and waits for none of them any more. */
  removeAll(): readonly AgentChannel[] {
    const channels = [...this.#waiting.keys()];
    for (const channel of channels) this.remove(channel);
    return channels;
  }

  /** Takes a connection's first message; null when that is no hello, or when nobody waits for one. */
  helloOf(channel: AgentChannel, message: ToManager): Hello | null {
    if (!this.remove(channel)) return null;
    if (message.kind === "hello") return message;
    channel.close(`the first message is hello, not ${String(message.kind)}`);
    return null;
  }

  /**
   * Opens the session, at once unless another process has one as the same node. Then that one gets some time to send a
   * message: a killed daemon sends none, but the original of a copied machine does, and keeps its session.
   */
  admit(channel: AgentChannel, peer: SessionPeer, hello: Hello, open: () => void): void {
    const { log, sessionOf, refuseDuplicate } = this.#parts;
    const before = sessionOf(peer.nodeId);
    if (before === undefined || before.instance === hello.instance) {
      const isOutdated = (hello.attempt ?? 0) < (before?.attempt ?? 0);
      if (isOutdated) channel.close("the agent has opened a newer session");
      else open();
      return;
    }
    // The next slow heartbeat would come too late; this asks for one now.
    if (before.scale > 1) before.channel.send({ kind: "pace", slowdown: before.scale });
    const heardAt = before.lastHeardAt;
    this.#wait(channel, duplicateCheckMs, () => {
      const isAlive = sessionOf(peer.nodeId) === before && before.lastHeardAt > heardAt;
      if (!isAlive) {
        open();
        return;
      }
      log.warn({ nodeId: peer.nodeId, address: peer.address }, "two machines are the same node");
      refuseDuplicate(channel);
    });
  }

  #wait(channel: AgentChannel, ms: number, then: () => void): void {
    const { clock } = this.#parts;
    const cancel = clock.wakeAt(after(clock.now(), ms), () => {
      this.#waiting.delete(channel);
      then();
    });
    this.#waiting.set(channel, cancel);
  }
}
