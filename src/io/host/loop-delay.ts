/**
 * Measures how late the event loop runs its timers. Every request and every Raft message is delayed
 * by the same amount.
 */
import { Histogram } from "../../lib/histogram.ts";

const sampleEveryMs = 100;
/** The longest window that `maxMs` can report. */
const historyMs = 60_000;
/** Shorter delays are timer jitter and are not kept in the history. */
const jitterMs = 5;

export class LoopDelay {
  /** All samples, in seconds. */
  readonly histogram: Histogram = new Histogram();
  /** Samples in descending order of delay. A sample is dropped when a later one is at least as long. */
  readonly #peaks: { readonly at: number; readonly delayMs: number }[] = [];
  readonly #timer: NodeJS.Timeout;
  #sampledAt = performance.now();

  /** Starts sampling. The timer does not keep the process alive. */
  constructor() {
    this.#timer = setInterval(() => this.#sample(), sampleEveryMs).unref();
  }

  /** Returns the longest delay of the last `windowMs`, including a stall that has not been sampled yet. */
  maxMs(windowMs: number = historyMs): number {
    const now = performance.now();
    const sampled = this.#peaks.find(({ at }) => at >= now - windowMs)?.delayMs ?? 0;
    return Math.max(sampled, now - this.#sampledAt - sampleEveryMs);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #sample(): void {
    const at = performance.now();
    const delayMs = Math.max(0, at - this.#sampledAt - sampleEveryMs);
    this.#sampledAt = at;
    this.histogram.observe(delayMs / 1000);
    const peaks = this.#peaks;
    while ((peaks[0]?.at ?? at) < at - historyMs) peaks.shift();
    if (delayMs < jitterMs) return;
    while ((peaks.at(-1)?.delayMs ?? Infinity) <= delayMs) peaks.pop();
    peaks.push({ at, delayMs });
  }
}

let sharedSampler: LoopDelay | undefined;

/** Returns the sampler of this process, and starts it on the first call. */
export function loopDelay(): LoopDelay {
  sharedSampler ??= new LoopDelay();
  return sharedSampler;
}
