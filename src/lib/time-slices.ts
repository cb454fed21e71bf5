/** Splits long work into slices, so that the event loop serves other requests in between. */
import type { Steps } from "./steps.ts";

/** How long one slice may block the event loop, in milliseconds. */
const sliceMs = 10;

/**
 * Tracks the slices of one piece of work. A loop calls `if (slices.isExpired()) await
 * slices.next()`.
 */
export class TimeSlices {
  readonly #signal: AbortSignal | undefined;
  #endsAt = performance.now() + sliceMs;

  /** The work stops at the end of a slice once `signal` is aborted. */
  constructor(signal?: AbortSignal) {
    this.#signal = signal;
  }

  isExpired(): boolean {
    return performance.now() >= this.#endsAt;
  }

  /** Lets timers and I/O run, then starts the next slice. Throws if the signal is aborted. */
  async next(): Promise<void> {
    await nextTurn();
    this.#signal?.throwIfAborted();
    this.#endsAt = performance.now() + sliceMs;
  }
}

/** Runs the steps in slices and returns their result. */
export async function runInSlices<T>(steps: Steps<T>, signal?: AbortSignal): Promise<T> {
  const slices = new TimeSlices(signal);
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
    if (slices.isExpired()) await slices.next();
  }
}

/**
 * The queue of paused work. Only one slice runs in each event loop iteration, so that the slices of
 * many requests do not add up.
 */
const waiting: (() => void)[] = [];

/** Resolves in a later event loop iteration, after the work that was already queued. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    if (waiting.push(resolve) === 1) setImmediate(resumeFirst);
  });
}

function resumeFirst(): void {
  waiting.shift()?.();
  if (waiting.length > 0) setImmediate(resumeFirst);
}
