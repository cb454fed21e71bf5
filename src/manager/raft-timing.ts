/**
 * Extends Raft's election timeouts while this manager, its disk or its links to other managers are
 * slow.
 */
import { type Clock, type InstantMs, monotonic } from "../lib/clock.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { Message } from "../raft/types.ts";
import { quietTickMs, tickMs } from "./limits.ts";

/** Messages of a stable term are expected at most this far apart, in ms. */
const expectedGapMs = quietTickMs + tickMs / 2;
/** A save of the Raft log is expected to take at most this long, in ms. */
const expectedSaveMs = 200;
/** The kinds of messages that a leader and its followers exchange continuously. */
const regularKinds: ReadonlySet<Message["kind"]> = new Set([
  "heartbeat",
  "heartbeat-reply",
  "append",
  "append-reply",
]);

export class RaftTiming {
  readonly #clock: Clock;
  readonly #timeouts: Timeouts;
  #term = -1;
  #lastMessageAt: InstantMs;
  #stalledMsAtLastMessage = 0;
  #savedAt: InstantMs;
  /** The fraction of a tick that has accumulated toward the election timeout. */
  #tickFraction = 0;

  constructor(clock: Clock, timeouts: Timeouts) {
    this.#clock = monotonic(clock);
    this.#timeouts = timeouts;
    this.#lastMessageAt = this.#clock.now();
    this.#savedAt = this.#lastMessageAt;
  }

  /** Time since the last regular message from any other manager. */
  get silentMs(): number {
    return this.#clock.now() - this.#lastMessageAt;
  }

  /** True if the next regular message is not late yet. */
  get isOnTime(): boolean {
    return this.silentMs <= expectedGapMs * this.#timeouts.minimumFactor;
  }

  /**
   * Records a received message. A gap across an election is not counted as a delay, because the
   * previous leader was gone rather than slow.
   */
  noteMessage({ kind, term }: Message): void {
    if (!regularKinds.has(kind)) return;
    const { stalledMs, minimumFactor } = this.#timeouts;
    const gapMs = this.silentMs - (stalledMs - this.#stalledMsAtLastMessage);
    if (term === this.#term) this.#timeouts.noteDelay(gapMs - expectedGapMs * minimumFactor);
    this.#term = term;
    this.#lastMessageAt = this.#clock.now();
    this.#stalledMsAtLastMessage = stalledMs;
  }

  /** Records a finished save. Saves that waited for the same sync count once. */
  noteSave(startedAt: InstantMs): void {
    const now = this.#clock.now();
    this.#timeouts.noteDelay(now - Math.max(startedAt, this.#savedAt) - expectedSaveMs);
    this.#savedAt = now;
  }

  /** Returns how many of the ticks that have passed count toward the election timeout. */
  countTicks(passed: number): number {
    this.#tickFraction += (passed * this.#timeouts.minimumFactor) / this.#timeouts.factor;
    const counted = Math.floor(this.#tickFraction);
    this.#tickFraction -= counted;
    return counted;
  }
}
