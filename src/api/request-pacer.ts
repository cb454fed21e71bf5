/** Limits a request rate by delaying requests. A proxy that received an error would drop routes. */
export class RequestPacer {
  readonly #intervalMs: number;
  /** The time at which the next request would start if no burst were allowed. */
  #nextAtMs = Number.NEGATIVE_INFINITY;

  /** After an idle second, `requestsPerSecond` requests can start without a delay. */
  constructor(requestsPerSecond: number) {
    this.#intervalMs = 1_000 / requestsPerSecond;
  }

  /**
   * Reserves a start time for a request, and returns its delay in ms. Returns null if the request
   * would wait for more than a second. `nowMs` is a monotonic time.
   */
  reserve(nowMs: number): number | null {
    const nextAtMs = Math.max(this.#nextAtMs, nowMs) + this.#intervalMs;
    const delayMs = Math.max(0, nextAtMs - nowMs - 1_000);
    if (delayMs > 1_000) return null;
    this.#nextAtMs = nextAtMs;
    return delayMs;
  }
}
