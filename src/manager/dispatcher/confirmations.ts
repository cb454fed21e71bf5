/**
 * Connections of agents that wait until a majority has confirmed this leader. A leader that is deposed and does not
 * know it yet has old assignments, and an agent that took them would stop its newer tasks.
 */
import type { AgentChannel } from "./session.ts";

export interface ConfirmationsParts {
  /** Resolves when the store holds all that was committed at the time of the call. */
  readonly linearize: () => Promise<void>;
  /** Sends the agent on to another manager. */
  readonly refuse: (channel: AgentChannel) => void;
}

export class Confirmations {
  readonly #parts: ConfirmationsParts;
  readonly #waiting = new Set<AgentChannel>();

  constructor(parts: ConfirmationsParts) {
    this.#parts = parts;
  }

  /** Calls `accept` after the confirmation, unless the connection was closed or refused meanwhile. */
  add(channel: AgentChannel, accept: () => void): void {
    const { linearize, refuse } = this.#parts;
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
    for (const channel of channels) this.#parts.refuse(channel);
  }
}
