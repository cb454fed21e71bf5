/** Passes items from several producers to one consumer. A producer waits until its item is taken. */

export class Inbox<T> {
  readonly #items: { readonly item: T; readonly release: () => void }[] = [];
  #wake: () => void = () => {};
  #isClosed = false;

  put(item: T): Promise<void> {
    return new Promise((release) => {
      if (this.#isClosed) return release();
      this.#items.push({ item, release });
      this.#wake();
    });
  }

  /** Ends the iteration, and releases the producers. */
  close(): void {
    this.#isClosed = true;
    for (const { release } of this.#items.splice(0)) release();
    this.#wake();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T> {
    while (!this.#isClosed) {
      const next = this.#items.shift();
      next?.release();
      if (next !== undefined) yield next.item;
      else {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
    }
  }
}
