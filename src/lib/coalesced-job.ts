/** A job whose runs never overlap. All requests that arrive during a run share the next run. */
import { SerialQueue } from "./serial-queue.ts";

export class CoalescedJob {
  readonly #work: () => Promise<void>;
  readonly #queue = new SerialQueue();
  #next: Promise<void> | null = null;

  constructor(work: () => Promise<void>) {
    this.#work = work;
  }

  /** Resolves when a run that began after this call has finished. */
  run(): Promise<void> {
    this.#next ??= this.#queue.run(() => {
      this.#next = null;
      return this.#work();
    });
    return this.#next;
  }

  /** Resolves when the runs that have been requested so far have finished. */
  idle(): Promise<void> {
    return this.#queue.run(async () => {});
  }
}
