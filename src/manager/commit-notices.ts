/**
 * Delays appends that carry only the commit index, so that the next append with entries can carry
 * it instead.
 */
import { after, type Clock, type InstantMs, monotonic } from "../lib/clock.ts";
import type { Message, PeerId, Transport } from "../raft/types.ts";
import { commitNoticeMs } from "./limits.ts";

/**
 * Sends Raft messages, but briefly delays commit notices, which are appends that carry only the
 * commit index. Under load, this saves half of all messages. With one write at a time, it avoids
 * waking the followers while the leader's disk is still busy.
 */
export class CommitNotices {
  readonly #transport: Transport;
  readonly #clock: Clock;
  /** The latest delayed notice for each peer, and the time at which the delay began. */
  readonly #delayed = new Map<PeerId, { readonly message: Message; readonly sinceMs: InstantMs }>();
  #cancelTimer: (() => void) | null = null;
  #stopped = false;

  constructor(transport: Transport, clock: Clock) {
    this.#transport = transport;
    this.#clock = monotonic(clock);
  }

  send(messages: readonly Message[]): void {
    const immediate: Message[] = [];
    for (const message of messages) {
      if (isCommitNotice(message)) {
        const sinceMs = this.#delayed.get(message.to)?.sinceMs ?? this.#clock.now();
        this.#delayed.set(message.to, { message, sinceMs });
      } else {
        if (message.kind === "append") this.#delayed.delete(message.to);
        immediate.push(message);
      }
    }
    if (this.#delayed.size > 0) {
      this.#cancelTimer ??= this.#wakeAfter(this.#clock.now(), commitNoticeMs);
    }
    if (immediate.length > 0) this.#transport.send(immediate);
  }

  /** Drops the delayed notices and stops the timer. */
  stop(): void {
    this.#stopped = true;
    this.#cancelTimer?.();
  }

  /**
   * Sends the notices that have waited long enough. Newer ones may still be replaced by an append.
   */
  #sendDue(): void {
    this.#cancelTimer = null;
    if (this.#stopped) return;
    const messages: Message[] = [];
    let oldest: InstantMs | null = null;
    const now = this.#clock.now();
    for (const [to, { message, sinceMs }] of this.#delayed) {
      if (now >= after(sinceMs, commitNoticeMs)) {
        messages.push(message);
        this.#delayed.delete(to);
      } else oldest = oldest === null || sinceMs < oldest ? sinceMs : oldest;
    }
    if (oldest !== null) {
      const remainingMs = Math.max(1, after(oldest, commitNoticeMs) - now);
      this.#cancelTimer = this.#wakeAfter(now, remainingMs);
    }
    if (messages.length > 0) this.#transport.send(messages);
  }

  #wakeAfter(now: InstantMs, waitMs: number): () => void {
    return this.#clock.wakeAt(after(now, waitMs), () => this.#sendDue());
  }
}

function isCommitNotice(message: Message): boolean {
  return message.kind === "append" && message.entries.length === 0;
}
