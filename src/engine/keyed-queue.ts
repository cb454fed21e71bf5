/**
 * A serial queue for each key. Operations on the same key run in the order of submission, and
 * operations on different keys run concurrently.
 */
export class KeyedQueue {
  readonly #tails = new Map<string, Promise<unknown>>();

  /**
   * Runs `work` after all earlier operations for `id` have finished, whether or not they succeeded.
   */
  run<T>(id: string, work: () => Promise<T>): Promise<T> {
    const result = (this.#tails.get(id) ?? Promise.resolve()).then(work);
    const settled = result.then(
      () => {},
      () => {},
    );
    this.#tails.set(id, settled);
    settled.finally(() => {
      if (this.#tails.get(id) === settled) this.#tails.delete(id);
    });
    return result;
  }
}
