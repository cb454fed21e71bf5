/**
 * The factor by which a daemon scales its timeouts for other nodes. The factor grows when the
 * daemon itself is slow.
 */
import { type Clock, type InstantMs, monotonic, nextAligned } from "./clock.ts";
import { normalDelayMs, TimeoutMultiplier } from "./timeout-multiplier.ts";

/** The interval of the timer that detects event loop stalls on a manager, or after a delay. */
const probeIntervalMs = 250;
/** The same interval on a healthy worker, whose timeouts are all a second or longer. */
const relaxedProbeIntervalMs = 1_000;

export class Timeouts {
  /** The minimum factor, set by the daemon's `--slowdown` flag. */
  readonly minimumFactor: number;
  readonly #clock: Clock;
  readonly #multiplier = new TimeoutMultiplier();
  #updatedAt: InstantMs;
  /** Null while the event loop is not watched. */
  #probeDueAt: InstantMs | null = null;
  #stalledMs = 0;

  constructor(clock: Clock, minimumFactor = 1) {
    this.minimumFactor = minimumFactor;
    this.#clock = monotonic(clock);
    this.#updatedAt = this.#clock.now();
  }

  /** The adaptive factor, ignoring `minimumFactor`. It is 1 on a healthy node. */
  get patience(): number {
    this.#update();
    return this.#multiplier.factor;
  }

  /** The current factor for timeouts. */
  get factor(): number {
    return Math.max(this.minimumFactor, this.patience);
  }

  /**
   * The total time for which this process was stalled. A peer that was silent during that time may
   * still be healthy.
   */
  get stalledMs(): number {
    this.#update();
    return this.#stalledMs;
  }

  /** Returns the current length of a timeout that is `baseMs` on a healthy node. */
  scaled(baseMs: number): number {
    return Math.round(baseMs * this.factor);
  }

  /** Records a delay of this node's disk or network. */
  noteDelay(delayMs: number): void {
    if (delayMs <= normalDelayMs) return;
    this.#update();
    this.#multiplier.noteDelay(delayMs);
  }

  /** Measures stalls of the event loop until the returned function is called. */
  watchEventLoop(isManager: () => boolean = () => true): () => void {
    let cancel = (): void => {};
    const probe = (): void => {
      const isRelaxed = this.patience === 1 && !isManager();
      const intervalMs = isRelaxed ? relaxedProbeIntervalMs : probeIntervalMs;
      this.#probeDueAt = nextAligned(this.#clock.now(), intervalMs);
      cancel = this.#clock.wakeAt(this.#probeDueAt, probe);
    };
    probe();
    return () => {
      cancel();
      this.#probeDueAt = null;
    };
  }

  /**
   * Every getter calls this method, because after a stall another timer may fire before the probe.
   */
  #update(): void {
    const now = this.#clock.now();
    const lateMs = this.#probeDueAt === null ? 0 : now - this.#probeDueAt;
    const stallMs = lateMs > normalDelayMs ? lateMs : 0;
    this.#multiplier.decay(now - this.#updatedAt - stallMs);
    this.#updatedAt = now;
    if (stallMs === 0) return;
    this.#probeDueAt = now;
    this.#stalledMs += stallMs;
    this.#multiplier.noteDelay(stallMs);
  }
}
