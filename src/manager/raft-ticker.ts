/**
 * The timer behind a Raft driver's ticks. While the driver is quiet, it wakes less often and reports
 * several ticks at once.
 */
import { after, type Clock, type InstantMs, nextAligned } from "../lib/clock.ts";
import { tickMs as baseTickMs, quietTickMs } from "./limits.ts";

export interface TickerOptions {
  readonly clock: Clock;
  readonly tickMs: number;
  /** See RaftDriverOptions.endOfTurn. */
  readonly endOfTurn: (work: () => void) => void;
  /** Returns true if nothing waits for the next tick. */
  readonly isQuiet: () => boolean;
  /** `count` is 1 unless the driver was quiet. */
  readonly onTicks: (count: number, wasQuiet: boolean) => void;
}

export class RaftTicker {
  readonly #options: TickerOptions;
  readonly #quietMs: number;
  /**
   * The time of the last tick that was counted. It keeps the phase of this process, because managers
   * whose ticks coincide would split their votes more often.
   */
  #countedAt = 0 as InstantMs;
  #dueAt = 0 as InstantMs;
  #isQuiet = false;
  #isStopped = false;
  #cancel: () => void = () => {};

  constructor(options: TickerOptions) {
    this.#options = options;
    this.#quietMs = (options.tickMs * quietTickMs) / baseTickMs;
  }

  /** Ticks immediately, and then periodically. */
  start(): void {
    const now = this.#options.clock.now();
    this.#countedAt = after(now, -this.#options.tickMs);
    this.#wake(now);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel();
  }

  /** Makes the next wakeup come within one tick. */
  hurry(): void {
    if (!this.#isQuiet || this.#isStopped) return;
    const dueAt = after(this.#options.clock.now(), this.#options.tickMs);
    if (dueAt < this.#dueAt) this.#wakeAt(dueAt);
  }

  /** Returns to single ticks, and drops those that have passed but are not counted yet. */
  restart(): void {
    if (!this.#isQuiet || this.#isStopped) return;
    const { clock, tickMs } = this.#options;
    this.#countedAt = after(this.#countedAt, this.#ticksUntil(clock.now()) * tickMs);
    this.#schedule(false);
  }

  #ticksUntil(at: InstantMs): number {
    return Math.max(0, Math.floor((at - this.#countedAt) / this.#options.tickMs));
  }

  /**
   * A late timer counts no more ticks than a punctual one. A paused process (SIGSTOP or a suspended
   * host) has unread messages in its sockets, so its ticks are counted only after they are read.
   */
  #wake(dueAt: InstantMs): void {
    const { clock, tickMs, endOfTurn, isQuiet, onTicks } = this.#options;
    const now = clock.now();
    const wasQuiet = this.#isQuiet;
    const count = wasQuiet ? this.#ticksUntil(dueAt) : 1;
    const isLate = now - dueAt >= tickMs;
    // Keep the schedule if the tick is slightly late, and restart it after a stall.
    this.#countedAt = isLate ? now : after(this.#countedAt, count * tickMs);
    if (isLate) endOfTurn(() => onTicks(count, wasQuiet));
    else onTicks(count, wasQuiet);
    if (!this.#isStopped) this.#schedule(!isLate && isQuiet());
  }

  #schedule(isQuiet: boolean): void {
    const { clock, tickMs } = this.#options;
    this.#isQuiet = isQuiet;
    const dueAt = isQuiet
      ? nextAligned(clock.now(), this.#quietMs)
      : after(this.#countedAt, tickMs);
    this.#wakeAt(dueAt);
  }

  #wakeAt(dueAt: InstantMs): void {
    this.#cancel();
    this.#dueAt = dueAt;
    this.#cancel = this.#options.clock.wakeAt(dueAt, () => this.#wake(dueAt));
  }
}
