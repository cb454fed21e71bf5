/** Delays appends that only tell the commit index, so that the next append with entries can carry it. */
import { after, type Clock, type InstantMs, monotonic } from "../lib/clock.ts";
import type { Message, PeerId, Transport } from "../raft/types.ts";
import { commitNoticeMs } from "./limits.ts";

/**
 * Sends a core's messages; but an append that only tells the commit index waits a moment for the next one with entries.
 * Under load that saves half of all messages; with one write at a time, the two of each that followers wake for while the
 * leader's own disk is still at work.
 */
export class CommitNotices {
  readonly #transport: Transport;
  readonly #clock: Clock;
  /** For each peer the newest append that only tells the commit index, and since when one waits. */
  readonly #waiting = new Map<PeerId, { readonly message: Message; readonly sinceMs: InstantMs }>();
  #cancelTimer: (() => void) | null = null;
  #stopped = false;

  constructor(transport: Transport, clock: Clock) {
    this.#transport = transport;
    this.#clock = monotonic(clock);
  }

  send(messages: readonly Message[]): void {
    const now: Message[] = [];
    for (const message of messages) {
      if (tellsCommit(message)) {
        const sinceMs = this.#waiting.get(message.to)?.sinceMs ?? this.#clock.now();
        this.#waiting.set(message.to, { message, sinceMs });
      } else {
        if (message.kind === "append") this.#waiting.delete(message.to);
        now.push(message);
      }
    }
    if (this.#waiting.size > 0) {
      this.#cancelTimer ??= this.#wakeAfter(this.#clock.now(), commitNoticeMs);
    }
    if (now.length > 0) this.#transport.send(now);
  }

  /** Forgets what waits: nothing is sent by itself any more. */
  stop(): void {
    this.#stopped = true;
    this.#cancelTimer?.();
  }

  /** Sends the notices that have waited long enough; newer ones may still be merged into an append. */
  #sendDue(): void {
    this.#cancelTimer = null;
    if (this.#stopped) return;
    const messages: Message[] = [];
    let oldest: InstantMs | null = null;
    const now = this.#clock.now();
    for (const [to, { message, sinceMs }] of this.#waiting) {
      if (now >= after(sinceMs, commitNoticeMs)) {
        messages.push(message);
        this.#waiting.delete(to);
      } else oldest = oldest === null || sinceMs < oldest ? sinceMs : oldest;
    }
    if (oldest !== null) {
      const waitsMs = Math.max(1, after(oldest, commitNoticeMs) - now);
      this.#cancelTimer = this.#wakeAfter(now, waitsMs);
    }
    if (messages.length > 0) this.#transport.send(messages);
  }

  #wakeAfter(now: InstantMs, waitMs: number): () => void {
    return this.#clock.wakeAt(after(now, waitMs), () => this.#sendDue());
  }
}

function tellsCommit(message: Message): boolean {
  return message.kind === "append" && message.entries.length === 0;
}
