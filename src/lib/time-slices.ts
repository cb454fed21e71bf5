/** Splits long work into slices, so that the event loop serves other requests in between. */

/** How long one slice may hold the event loop, in milliseconds. */
const sliceMs = 10;

/** Tracks the slices of one piece of work. A loop calls `if (slices.isOver()) await slices.next()`. */
export class TimeSlices {
  readonly #signal: AbortSignal | undefined;
  #endsAt = performance.now() + sliceMs;

  /** The work stops at the end of a slice once `signal` is aborted. */
  constructor(signal?: AbortSignal) {
    this.#signal = signal;
  }

  isOver(): boolean {
    return performance.now() >= this.#endsAt;
  }

  /** Lets timers and I/O run, then starts the next slice. Throws if the signal is aborted. */
  async next(): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    this.#signal?.throwIfAborted();
    this.#endsAt = performance.now() + sliceMs;
  }
}
