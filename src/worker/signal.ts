/** A one-time event that callers can wait for with a timeout. */
import { after, type Clock } from "../lib/clock.ts";

export class Signal {
  readonly #waiters = new Set<() => void>();
  #hasFired = false;

  get hasFired(): boolean {
    return this.#hasFired;
  }

  fire(): void {
    this.#hasFired = true;
    for (const wake of this.#waiters) wake();
  }

  /** Resolves when the event has happened or the timeout has expired. */
  wait(clock: Clock, timeoutMs: number): Promise<void> {
    if (this.#hasFired) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = (): void => {
        cancel();
        this.#waiters.delete(wake);
        resolve();
      };
      const cancel = clock.wakeAt(after(clock.now(), timeoutMs), wake);
      this.#waiters.add(wake);
    });
  }
}
