/** A set of ids that is read in order: writes are cheap, and the sorting waits until somebody reads. */
import { assert } from "../lib/assert.ts";

/** From so many waiting ids on, one pass over all is cheaper than one insertion or removal each. */
const changeEachMax = 16;
/** The most ids that wait to be sorted. */
const waitingMax = 8_192;

export class SortedIds {
  /** In order, without what waits in `#added`, and still with what waits in `#removed`. */
  #sorted: string[] = [];
  /** Not in `#sorted` yet, in the order they came. Null while empty: most sets hold one id, and there is one for each slot. */
  #added: Set<string> | null = null;
  /** Still in `#sorted`. Null while empty. */
  #removed: Set<string> | null = null;

  get size(): number {
    return this.#sorted.length - (this.#removed?.size ?? 0) + (this.#added?.size ?? 0);
  }

  /** Adds an id that is not in the set. */
  add(id: string): void {
    if (this.#removed?.delete(id) === true) return;
    if (this.#sorted.length === 0 && this.#added === null) {
      this.#sorted = [id];
      return;
    }
    this.#added ??= new Set();
    this.#added.add(id);
    // This limits the work of the next read.
    if (this.#added.size >= waitingMax) this.read();
  }

  /** Takes out an id that is in the set. */
  delete(id: string): void {
    if (this.#added?.delete(id) === true) return;
    this.#removed ??= new Set();
    const isThere = this.#sorted[lowerBound(this.#sorted, id)] === id && !this.#removed.has(id);
    assert(isThere, `id ${id} is in the set it leaves`);
    this.#removed.add(id);
  }

  /** All ids in order. The array is the set's own: it changes with the next write. */
  read(): readonly string[] {
    if (this.#removed !== null) this.#takeOut(this.#removed);
    if (this.#added !== null) this.#putIn(this.#added);
    return this.#sorted;
  }

  #takeOut(removed: ReadonlySet<string>): void {
    if (removed.size <= changeEachMax) {
      for (const id of removed) this.#sorted.splice(lowerBound(this.#sorted, id), 1);
    } else {
      this.#sorted = this.#sorted.filter((id) => !removed.has(id));
    }
    this.#removed = null;
  }

  #putIn(added: ReadonlySet<string>): void {
    if (added.size <= changeEachMax) {
      for (const id of added) this.#sorted.splice(lowerBound(this.#sorted, id), 0, id);
    } else {
      this.#sorted = mergeIds(this.#sorted, [...added].sort());
    }
    this.#added = null;
  }
}

/** Position of the first id that is not before `id`. */
export function lowerBound(ids: readonly string[], id: string): number {
  let low = 0;
  let high = ids.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ids[middle] as string) < id) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Merges two sorted lists into a new one. */
export function mergeIds(left: readonly string[], right: readonly string[]): string[] {
  const merged: string[] = [];
  let l = 0;
  let r = 0;
  while (l < left.length && r < right.length) {
    const fromLeft = left[l] as string;
    const fromRight = right[r] as string;
    if (fromLeft < fromRight) {
      merged.push(fromLeft);
      l++;
    } else {
      merged.push(fromRight);
      r++;
    }
  }
  while (l < left.length) merged.push(left[l++] as string);
  while (r < right.length) merged.push(right[r++] as string);
  return merged;
}
