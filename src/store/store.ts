/**
 * The replicated store. Its tables change only through log entries, and it notifies watchers of
 * each change.
 */

import { assert } from "../lib/assert.ts";
import { eachInSteps, runToCompletion, type Steps } from "../lib/steps.ts";
import type { Stored } from "../model/stored.ts";
import type { Task } from "../model/task.ts";
import { applyEntry } from "./apply.ts";
import { mapTables, tableNames } from "./definitions.ts";
import { RowDigest } from "./digest.ts";
import { PinnedTable } from "./pinned-table.ts";
import { shareInPlace, withSharedValues } from "./shared-values.ts";
import { completeRow, emptyTables, genericTable, type TableSet } from "./tables.ts";
import type {
  Change,
  Committed,
  EntryBody,
  Feature,
  PinnedView,
  SnapshotBatch,
  SnapshotBatches,
  Store,
  StoreSnapshot,
  TableName,
  Tables,
  View,
} from "./types.ts";
import { createView } from "./view.ts";

/**
 * Creates an empty store at index 0. Rows must not be modified after they are passed to the store.
 */
export function createStore(features: readonly Feature[]): Store {
  return new ReplicatedStore(features);
}

type Pin = Map<TableName, PinnedTable<Stored>>;

class ReplicatedStore implements Store {
  readonly #features: readonly Feature[];
  #tables: TableSet = emptyTables();
  #index = 0;
  #view: View | null = null;
  #applying = false;
  readonly #pins = new Set<Pin>();
  readonly #observers = new Set<(committed: Committed) => void>();

  constructor(features: readonly Feature[]) {
    this.#features = features;
  }

  view(): View {
    this.#view ??= this.#createView();
    return this.#view;
  }

  pin(): PinnedView {
    const pinned: Pin = new Map();
    this.#pins.add(pinned);
    return {
      view: createView(
        (name) => this.#pinTable(pinned, name),
        this.#index,
        this.#features,
        () => this.#pins.has(pinned),
      ),
      release: () => {
        this.#pins.delete(pinned);
        for (const table of pinned.values()) table.release();
      },
    };
  }

  /** Most pins end before the next change, so a table is pinned only when it is read or may change. */
  #pinTable(pinned: Pin, name: TableName): PinnedTable<Stored> {
    const table = pinned.get(name) ?? new PinnedTable(genericTable(this.#tables, name));
    pinned.set(name, table);
    return table;
  }

  apply(index: number, body: EntryBody): Committed {
    assert(index > this.#index, `index ${index} comes after ${this.#index}`);
    return this.#applyChange(index, () => {
      const { results, changes } = applyEntry(this.#tables, index, body);
      return { index, proposalId: body.proposalId, results, changes };
    });
  }

  skip(index: number): void {
    assert(!this.#applying, `index ${index} is skipped only after the previous apply has finished`);
    assert(index > this.#index, `index ${index} comes after ${this.#index}`);
    this.#advance(index);
  }

  watch(observe: (committed: Committed) => void): () => void {
    // Wrap the callback, so that the same function can be registered twice.
    const observer = (committed: Committed): void => observe(committed);
    this.#observers.add(observer);
    return () => {
      this.#observers.delete(observer);
    };
  }

  save(): StoreSnapshot {
    return {
      index: this.#index,
      tables: mapTables<Required<StoreSnapshot["tables"]>>((name) => this.#rows(name)),
    };
  }

  load(snapshot: StoreSnapshot | SnapshotBatches): void {
    runToCompletion(this.prepareLoad(snapshot))();
  }

  *prepareLoad(snapshot: StoreSnapshot | SnapshotBatches): Steps<() => void> {
    const batches = "tables" in snapshot ? toBatches(snapshot) : snapshot;
    const tables = emptyTables();
    for (;;) {
      const { done, value } = batches.next();
      if (done === true) return () => this.#replaceTables(value, tables);
      const name = tableNames.find((known) => known === value.table);
      if (name !== undefined) yield* loadRows(tables, name, value);
      yield;
    }
  }

  #replaceTables(index: number, tables: TableSet): void {
    assert(index >= this.#index, `snapshot ${index} is not older than ${this.#index}`);
    this.#applyChange(index, () => {
      const before = this.#tables;
      this.#tables = tables;
      const changes = this.#observers.size === 0 ? [] : diffTables(before, tables);
      return { index, proposalId: "", results: [], changes };
    });
  }

  digest(): string {
    const digest = new RowDigest();
    for (const name of tableNames) {
      const table = genericTable(this.#tables, name);
      for (const id of table.ids()) digest.add(name, requireRow(table.get(id), id));
    }
    return digest.text();
  }

  /** Applies a change and notifies the watchers. No other change may start until they return. */
  #applyChange(index: number, mutate: () => Committed): Committed {
    assert(!this.#applying, `index ${index} is applied only after the previous apply has finished`);
    this.#applying = true;
    try {
      for (const pinned of this.#pins) {
        if (pinned.size === tableNames.length) continue;
        for (const name of tableNames) this.#pinTable(pinned, name);
      }
      this.#advance(index);
      const committed = mutate();
      for (const observe of [...this.#observers]) {
        if (this.#observers.has(observe)) observe(committed);
      }
      return committed;
    } finally {
      this.#applying = false;
    }
  }

  #advance(index: number): void {
    this.#index = index;
    this.#view = null;
  }

  #createView(): View {
    const view = createView(
      (name) => genericTable(this.#tables, name),
      this.#index,
      this.#features,
      () => this.#view === view,
    );
    return view;
  }

  #rows<T extends TableName>(name: T): readonly Tables[T][] {
    const table = this.#tables[name];
    return table.ids().map((id) => requireRow<Tables[T]>(table.get(id), id));
  }
}

function requireRow<R extends Stored>(row: R | undefined, id: string): R {
  assert(row !== undefined, `row ${id} is in its table`);
  return row;
}

function* toBatches({ index, tables }: StoreSnapshot): SnapshotBatches {
  for (const table of tableNames) yield { table, rows: tables[table] ?? [] };
  return index;
}

function* loadRows(tables: TableSet, name: TableName, batch: SnapshotBatch): Steps {
  const table = genericTable(tables, name);
  yield* eachInSteps(batch.rows as readonly Stored[], (decoded) => {
    const row = completeRow(name, decoded);
    const { size } = table;
    table.replace(
      undefined,
      batch.isUnpacked ? shareInPlace(tables, row as Task) : withSharedValues(tables, name, row),
    );
    assert(table.size > size, `a snapshot holds ${name} row ${row.id} once`);
  });
}

/**
 * Returns the differences between two states of the same cluster, in which rows with equal versions
 * have equal content.
 */
function diffTables(before: TableSet, after: TableSet): readonly Change[] {
  const changes: { table: TableName; before: Stored | null; after: Stored | null }[] = [];
  for (const name of tableNames) {
    const old = genericTable(before, name);
    const current = genericTable(after, name);
    for (const id of old.ids()) {
      if (current.get(id) === undefined) {
        changes.push({ table: name, before: requireRow(old.get(id), id), after: null });
      }
    }
    for (const id of current.ids()) {
      const row = requireRow(current.get(id), id);
      const earlier = old.get(id);
      if (earlier?.meta.version === row.meta.version) continue;
      changes.push({ table: name, before: earlier ?? null, after: row });
    }
  }
  // The cast is safe because each pair of rows comes from the table that it names.
  return changes as unknown as readonly Change[];
}
