/**
 * Tracks suspects, which are nodes whose heartbeat is late but that are not down yet. All agents
 * are notified and send new connections to other backends. Nothing is stored and no task is
 * changed, so a false positive is harmless.
 */
import { after, type Clock } from "../../lib/clock.ts";
import { suspectLingerMs } from "./limits.ts";
import type { Session } from "./session.ts";

export interface SuspectsOptions {
  readonly clock: Clock;
  readonly sessions: () => Iterable<Session>;
}

export class Suspects {
  readonly #options: SuspectsOptions;
  /** Maps each suspect to the function that cancels its pending removal. */
  readonly #nodes = new Map<string, () => void>();
  #cancelBroadcast: (() => void) | null = null;

  constructor(options: SuspectsOptions) {
    this.#options = options;
  }

  add(nodeId: string): void {
    if (this.#nodes.has(nodeId)) return;
    this.#nodes.set(nodeId, () => {});
    this.#broadcastSoon();
  }

  remove(nodeId: string): void {
    this.#nodes.get(nodeId)?.();
    if (this.#nodes.delete(nodeId)) this.#broadcastSoon();
  }

  removeSoon(nodeId: string, extraMs = 0): void {
    if (!this.#nodes.has(nodeId)) return;
    const { clock } = this.#options;
    const cancel = clock.wakeAt(after(clock.now(), suspectLingerMs + extraMs), () =>
      this.remove(nodeId),
    );
    this.#nodes.set(nodeId, cancel);
  }

  /** Sends the list to a new session, unless it is empty. */
  sendTo({ channel }: Session): void {
    if (this.#nodes.size > 0) channel.send({ kind: "suspects", nodeIds: [...this.#nodes.keys()] });
  }

  stop(): void {
    for (const cancel of this.#nodes.values()) cancel();
    this.#nodes.clear();
    this.#cancelBroadcast?.();
  }

  #broadcastSoon(): void {
    const { clock, sessions } = this.#options;
    this.#cancelBroadcast ??= clock.wakeAt(clock.now(), () => {
      this.#cancelBroadcast = null;
      const nodeIds = [...this.#nodes.keys()];
      for (const { channel } of sessions()) channel.send({ kind: "suspects", nodeIds });
    });
  }
}
