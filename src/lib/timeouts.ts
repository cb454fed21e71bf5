/** The one value from which a daemon scales its timeouts towards other nodes. It adapts to how slow the daemon itself is. */
import { after, type Clock, type InstantMs, monotonic } from "./clock.ts";
import { normalDelayMs, Patience } from "./patience.ts";

/** Period of the timer whose lateness shows that the process was stalled, in ms. */
const probeMs = 200;

export class Timeouts {
  /** The least factor: the daemon's `--slowdown`. */
  readonly floor: number;
  readonly #clock: Clock;
  readonly #patience = new Patience();
  #updatedAt: InstantMs;
  /** Null while the event loop is not watched. */
  #probeDueAt: InstantMs | null = null;
  #stalledMs = 0;

  constructor(clock: Clock, floor = 1) {
    this.floor = floor;
    this.#clock = monotonic(clock);
    this.#updatedAt = this.#clock.now();
  }

  /** The adaptive factor alone: 1 on a healthy node. */
  get patience(): number {
    this.#update();
    return this.#patience.factor;
  }

  /** The factor on timeouts now. */
  get factor(): number {
    return Math.max(this.floor, this.patience);
  }

  /** Total time for which this process did not run. A peer's silence during that time says nothing about the peer. */
  get stalledMs(): number {
    this.#update();
    return this.#stalledMs;
  }

  /** The current length of a timeout that is `usualMs` on a healthy node. */
  scaled(usualMs: number): number {
    return Math.round(usualMs * this.factor);
  }

  /** Records a delay of this node's disk or network. */
  noteDelay(delayMs: number): void {
    if (delayMs <= normalDelayMs) return;
    this.#update();
    this.#patience.noteDelay(delayMs);
  }

  /** Measures stalls of the event loop until the returned function is called. */
  watchEventLoop(): () => void {
    let cancel = (): void => {};
    const probe = (): void => {
      this.#update();
      this.#probeDueAt = after(this.#clock.now(), probeMs);
      cancel = this.#clock.wakeAt(this.#probeDueAt, probe);
    };
    probe();
    return () => {
      cancel();
      this.#probeDueAt = null;
    };
  }

  /** Every reader calls this, because after a stall another timer may fire before the probe. */
  #update(): void {
    const now = this.#clock.now();
    const lateMs = this.#probeDueAt === null ? 0 : now - this.#probeDueAt;
    const stallMs = lateMs > normalDelayMs ? lateMs : 0;
    this.#patience.decay(now - this.#updatedAt - stallMs);
    this.#updatedAt = now;
    if (stallMs === 0) return;
    this.#probeDueAt = now;
    this.#stalledMs += stallMs;
    this.#patience.noteDelay(stallMs);
  }
}
