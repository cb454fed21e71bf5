/** A FIFO semaphore that limits the number of concurrent operations. */
import { assert } from "./assert.ts";

export class Semaphore {
  #availablePermits: number;
  readonly #waiting: (() => void)[] = [];

  constructor(count: number) {
    assert(count > 0, "a semaphore has at least one permit");
    this.#availablePermits = count;
  }

  get isExhausted(): boolean {
    return this.#availablePermits === 0;
  }

  /** Acquires a permit, runs `work` and releases the permit. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    const release = await this.acquire();
    try {
      return await work();
    } finally {
      release();
    }
  }

  /**
   * Resolves with an idempotent function that releases the permit. Rejects if `signal` aborts the
   * wait.
   */
  async acquire(signal: AbortSignal | null = null): Promise<() => void> {
    signal?.throwIfAborted();
    if (this.#availablePermits > 0) this.#availablePermits--;
    else await this.#waitForPermit(signal);
    let released = false;
    return () => {
      if (released) return;
      released = true;
      const next = this.#waiting.shift();
      if (next === undefined) this.#availablePermits++;
      else next();
    };
  }

  #waitForPermit(signal: AbortSignal | null): Promise<void> {
    return new Promise((resolve, reject) => {
      const onAbort = () => {
        this.#waiting.splice(this.#waiting.indexOf(grant), 1);
        reject(signal?.reason);
      };
      const grant = () => {
        signal?.removeEventListener("abort", onAbort);
        resolve();
      };
      this.#waiting.push(grant);
      signal?.addEventListener("abort", onAbort, { once: true });
    });
  }
}
