/** A sorted set of IDs. Writes are cheap because sorting is deferred until the next read. */
import { assert } from "../lib/assert.ts";

/**
 * Above this many pending changes, one pass over the array is cheaper than applying them
 * individually.
 */
const individualChangesMax = 16;
/** The maximum number of additions, and of removals, that are not applied yet. */
const pendingMax = 8_192;
/** A binary search takes about as long as this many lookups in a set. */
const searchCost = 16;

export class SortedIds {
  /** The sorted IDs, before the pending changes in `#added` and `#removed`. */
  #sorted: string[] = [];
  /**
   * IDs that are not in `#sorted` yet. It is null when empty to save memory, because there can be a
   * set for each slot.
   */
  #added: Set<string> | null = null;
  /** Deleted IDs that are still in `#sorted`. It is null when empty. */
  #removed: Set<string> | null = null;

  get size(): number {
    return this.#sorted.length - (this.#removed?.size ?? 0) + (this.#added?.size ?? 0);
  }

  /** Adds an ID, which must not be in the set. */
  add(id: string): void {
    if (this.#removed?.delete(id) === true) return;
    if (this.#sorted.length === 0 && this.#added === null) {
      this.#sorted = [id];
      return;
    }
    // A snapshot's rows arrive in order.
    if (this.#added === null && id > (this.#sorted.at(-1) as string)) {
      this.#sorted.push(id);
      return;
    }
    this.#added ??= new Set();
    this.#added.add(id);
    // This limits the work of the next read.
    if (this.#added.size >= pendingMax) this.read();
  }

  /** Deletes an ID, which must be in the set. */
  delete(id: string): void {
    if (this.#added?.delete(id) === true) return;
    this.#removed ??= new Set();
    const isPresent = this.#sorted[lowerBound(this.#sorted, id)] === id && !this.#removed.has(id);
    assert(isPresent, `the ID ${id} is in the set from which it is deleted`);
    this.#removed.add(id);
    if (this.#removed.size >= pendingMax) this.read();
  }

  /**
   * Returns all IDs in order. The result is the set's internal array, which is valid only until the
   * next write.
   */
  read(): readonly string[] {
    if (this.#removed !== null) this.#applyRemovals(this.#removed);
    if (this.#added !== null) this.#applyAdditions(this.#added);
    return this.#sorted;
  }

  #applyRemovals(removed: ReadonlySet<string>): void {
    if (removed.size <= individualChangesMax) {
      for (const id of removed) this.#sorted.splice(lowerBound(this.#sorted, id), 1);
    } else {
      this.#sorted = withoutIds(this.#sorted, removed);
    }
    this.#removed = null;
  }

  #applyAdditions(added: ReadonlySet<string>): void {
    if (added.size <= individualChangesMax) {
      for (const id of added) this.#sorted.splice(lowerBound(this.#sorted, id), 0, id);
    } else {
      this.#sorted = mergeIds(this.#sorted, [...added].sort());
    }
    this.#added = null;
  }
}

/** Returns the position of the first ID that is greater than or equal to `id`. */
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

/**
 * Merges two sorted lists into a new one. It searches for the IDs of `few`, because comparing each
 * of a million strings takes much longer than copying the array.
 */
export function mergeIds(many: readonly string[], few: readonly string[]): string[] {
  const merged = new Array<string>(many.length + few.length);
  let from = 0;
  let to = 0;
  for (const id of few) {
    for (const end = lowerBound(many, id); from < end;) merged[to++] = many[from++] as string;
    merged[to++] = id;
  }
  while (from < many.length) merged[to++] = many[from++] as string;
  return merged;
}

/** Returns a copy of a sorted list without these IDs, which it need not contain. */
export function withoutIds(ids: readonly string[], removed: ReadonlySet<string>): string[] {
  if (ids.length <= removed.size * searchCost) return ids.filter((id) => !removed.has(id));
  const isRemoved = new Uint8Array(ids.length);
  let count = ids.length;
  for (const id of removed) {
    const position = lowerBound(ids, id);
    if (ids[position] !== id) continue;
    isRemoved[position] = 1;
    count -= 1;
  }
  const kept = new Array<string>(count);
  for (let from = 0, to = 0; to < count; from++) {
    if (isRemoved[from] === 0) kept[to++] = ids[from] as string;
  }
  return kept;
}
