/** A binary heap: a priority queue with logarithmic push and pop. */
export class Heap<T> {
  readonly #items: T[];
  readonly #hasPriority: (a: T, b: T) => boolean;

  /**
   * `hasPriority` returns whether `a` is popped before `b`. An item's priority must not change
   * while it is in the heap.
   */
  constructor(items: Iterable<T>, hasPriority: (a: T, b: T) => boolean) {
    this.#items = [...items];
    this.#hasPriority = hasPriority;
    for (let position = (this.#items.length >>> 1) - 1; position >= 0; position--)
      this.#siftDown(position);
  }

  /** Returns the first item without removing it, or null if the heap is empty. */
  peek(): T | null {
    return this.#items[0] ?? null;
  }

  /** Removes and returns the first item, or null if the heap is empty. */
  pop(): T | null {
    const first = this.#items[0];
    const last = this.#items.pop();
    if (first === undefined || last === undefined) return null;
    if (this.#items.length > 0) {
      this.#items[0] = last;
      this.#siftDown(0);
    }
    return first;
  }

  push(item: T): void {
    this.#items.push(item);
    let position = this.#items.length - 1;
    while (position > 0) {
      const parent = (position - 1) >>> 1;
      if (!this.#swapIfBefore(position, parent)) return;
      position = parent;
    }
  }

  #siftDown(from: number): void {
    let position = from;
    for (;;) {
      const left = 2 * position + 1;
      const right = left + 1;
      let least = left;
      if (right < this.#items.length && this.#hasPriority(this.#at(right), this.#at(left))) {
        least = right;
      }
      if (least >= this.#items.length || !this.#swapIfBefore(least, position)) return;
      position = least;
    }
  }

  #swapIfBefore(child: number, parent: number): boolean {
    const lower = this.#at(child);
    const upper = this.#at(parent);
    if (!this.#hasPriority(lower, upper)) return false;
    this.#items[child] = upper;
    this.#items[parent] = lower;
    return true;
  }

  #at(index: number): T {
    return this.#items[index] as T;
  }
}
