/** A view that reads the live tables and detects when it has become stale. */

import { assert } from "../lib/assert.ts";
import type { Stored } from "../model/stored.ts";
import { mapTables } from "./definitions.ts";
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
  const assertCurrent = (): void =>
    assert(isCurrent(), `the view of index ${index} is read before the next entry is applied`);
  const views = mapTables<{ readonly [T in TableName]: TableView<T> }>((name) =>
    createTableView(getReader(name) as TableReader<Tables[TableName]>, assertCurrent),
  );
  return {
    index,
    features,
    table<T extends TableName>(name: T): TableView<T> {
      assertCurrent();
      return views[name];
    },
  };
}

function createTableView<T extends TableName>(
  table: TableReader<Tables[T]>,
  assertCurrent: () => void,
): TableView<T> {
  return {
    get size(): number {
      assertCurrent();
      return table.size;
    },
    get(id: string): Tables[T] | undefined {
      assertCurrent();
      return table.get(id);
    },
    all(): IterableIterator<Tables[T]> {
      assertCurrent();
      return iterateRows(table, table.ids(), assertCurrent);
    },
    withIdPrefix(prefix: string): IterableIterator<Tables[T]> {
      assertCurrent();
      const ids = table.ids();
      const matching = ids.slice(lowerBound(ids, prefix), lowerBound(ids, `${prefix}\uffff`));
      return iterateRows(table, matching, assertCurrent);
    },
    by(index: Indexes[T], value: string): IterableIterator<Tables[T]> {
      assertCurrent();
      return iterateRows(table, table.idsBy(index, value), assertCurrent);
    },
    count(index: Indexes[T], value: string): number {
      assertCurrent();
      return table.countBy(index, value);
    },
    stamp(index: Indexes[T], value: string): object {
      assertCurrent();
      return table.stampBy(index, value);
    },
  };
}

function* iterateRows<R extends Stored>(
  table: TableReader<R>,
  ids: readonly string[],
  assertCurrent: () => void,
): Generator<R, void, undefined> {
  for (const id of ids) {
    assertCurrent();
    const row = table.get(id);
    assert(row !== undefined, `row ${id} of an index is in its table`);
    yield row;
  }
}
