/** A simulated process. Its callbacks are queued while it is paused, and dropped when it dies. */

export class SimProcess {
  alive = true;
  #stopped = false;
  #waiting: (() => void)[] = [];

  /** True if the process is paused, as by SIGSTOP. */
  get stopped(): boolean {
    return this.#stopped;
  }

  /**
   * Runs a callback in this process. It is queued if the process is paused, and dropped if the
   * process is dead.
   */
  deliver(callback: () => void): void {
    if (!this.alive) return;
    if (this.#stopped) this.#waiting.push(callback);
    else callback();
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Resumes the process and runs the queued callbacks in order. */
  resume(): void {
    this.#stopped = false;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const callback of waiting) this.deliver(callback);
  }

  end(): void {
    this.alive = false;
    this.#waiting = [];
  }
}
