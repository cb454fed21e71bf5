/**
 * Holds agent connections until a quorum has confirmed this leader. A deposed leader that does not
 * know it yet has stale assignments, which would make an agent stop its newer tasks.
 */
import type { AgentChannel } from "./session.ts";

export interface ConfirmationsOptions {
  /** Resolves when the store contains everything that was committed at the time of the call. */
  readonly linearize: () => Promise<void>;
  /** Redirects the agent to another manager. */
  readonly refuse: (channel: AgentChannel) => void;
}

export class Confirmations {
  readonly #options: ConfirmationsOptions;
  readonly #waiting = new Set<AgentChannel>();

  constructor(options: ConfirmationsOptions) {
    this.#options = options;
  }

  /** Calls `accept` after the confirmation, unless the connection was closed or refused meanwhile. */
  add(channel: AgentChannel, accept: () => void): void {
    const { linearize, refuse } = this.#options;
    this.#waiting.add(channel);
    channel.onClose(() => this.#waiting.delete(channel));
    linearize().then(
      () => this.#waiting.delete(channel) && accept(),
      () => this.#waiting.delete(channel) && refuse(channel),
    );
  }

  refuseAll(): void {
    const channels = [...this.#waiting];
    this.#waiting.clear();
    for (const channel of channels) this.#options.refuse(channel);
  }
}
