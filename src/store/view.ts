/** A view that reads the live tables and detects when it has become stale. */

import { assert } from "../lib/assert.ts";
import type { Stored } from "../model/stored.ts";
import { lowerBound } from "./sorted-ids.ts";
import type { TableReader } from "./table.ts";
import type { Feature, Indexes, TableName, Tables, TableView, View } from "./types.ts";

/**
 * Creates a view of the tables at `index`. `isCurrent` returns whether they are still at that
 * index.
 */
export function createView(
  getReader: (name: TableName) => TableReader<Stored>,
  index: number,
  features: readonly Feature[],
  isCurrent: () => boolean,
): View {
  const invariant = `the view of index ${index} is read before the next entry is applied`;
  const assertCurrent = (): void => assert(isCurrent(), invariant);
  // Each entry has its own view, and most views are asked for few tables.
  const views = new Map<TableName, unknown>();
  return {
    index,
    features,
    table<T extends TableName>(name: T): TableView<T> {
      assertCurrent();
      const known = views.get(name) as TableView<T> | undefined;
      if (known !== undefined) return known;
      const view = new GuardedTable<T>(getReader(name) as TableReader<Tables[T]>, assertCurrent);
      views.set(name, view);
      return view;
    },
  };
}

/** Asserts before each read that the table is still at the index of its view. */
class GuardedTable<T extends TableName> implements TableView<T> {
  readonly #table: TableReader<Tables[T]>;
  readonly #assertCurrent: () => void;

  constructor(table: TableReader<Tables[T]>, assertCurrent: () => void) {
    this.#table = table;
    this.#assertCurrent = assertCurrent;
  }

  get size(): number {
    return this.#read().size;
  }

  get(id: string): Tables[T] | undefined {
    return this.#read().get(id);
  }

  all(): IterableIterator<Tables[T]> {
    return this.#iterate(this.#read().ids());
  }

  withIdPrefix(prefix: string): IterableIterator<Tables[T]> {
    const ids = this.#read().ids();
    return this.#iterate(ids.slice(lowerBound(ids, prefix), lowerBound(ids, `${prefix}\uffff`)));
  }

  by(index: Indexes[T], value: string): IterableIterator<Tables[T]> {
    return this.#iterate(this.#read().idsBy(index, value));
  }

  count(index: Indexes[T], value: string): number {
    return this.#read().countBy(index, value);
  }

  stamp(index: Indexes[T], value: string): object {
    return this.#read().stampBy(index, value);
  }

  #read(): TableReader<Tables[T]> {
    this.#assertCurrent();
    return this.#table;
  }

  *#iterate(ids: readonly string[]): Generator<Tables[T], void, undefined> {
    for (const id of ids) {
      const row = this.#read().get(id);
      assert(row !== undefined, `row ${id} of an index is in its table`);
      yield row;
    }
  }
}
