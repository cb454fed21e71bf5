/**
 * Writes that have not been proposed yet, on top of a view. Further decisions can read them, and all
 * of them are then proposed as one group, which writes each row once.
 */

import type { InstantMs } from "../lib/clock.ts";
import { specVersionOfThisWrite } from "../model/service.ts";
import type { Stored } from "../model/stored.ts";
import { tableDefinitions } from "./definitions.ts";
import { Table } from "./table.ts";
import { completeRow } from "./tables.ts";
import type { Action, ActionGroup, Change, TableName, TableView, View } from "./types.ts";

/**
 * Returns false if the group cannot be merged with others. It then either stores the index of its
 * entry, which a draft does not know, or writes a row twice.
 */
export function canDraft(group: ActionGroup): boolean {
  const storesIndex = (action: Action) =>
    action.kind === "put" &&
    action.table === "services" &&
    action.row.specVersion === specVersionOfThisWrite;
  const writes = group.filter(({ kind }) => kind !== "check");
  return !writes.some(storesIndex) && new Set(writes.map(rowKey)).size === writes.length;
}

/**
 * A draft checks versions only. The store checks them again when it applies the merged group, and
 * also checks the unique indexes.
 */
export class Draft {
  readonly #base: View;
  readonly #now: InstantMs;
  readonly #tables = new Map<TableName, DraftTable>();
  /** One action for each row. It has the row's last content, and expects its version in the base. */
  readonly #actions = new Map<string, Action>();
  #view: View;

  /** The draft is valid only as long as `base` is. */
  constructor(base: View, now: InstantMs) {
    this.#base = base;
    this.#now = now;
    this.#view = base;
  }

  /** Returns the rows with all writes so far. It is valid until the next write. */
  view(): View {
    return this.#view;
  }

  /** Returns a group that has the effect of all writes, or fails as a whole. */
  merge(): ActionGroup {
    return [...this.#actions.values()];
  }

  /** Writes a group that `canDraft` accepts. Returns null, and writes nothing, after a conflict. */
  write(group: ActionGroup): readonly Change[] | null {
    if (!group.every((action) => this.#isCurrent(action))) return null;
    const changes = group.flatMap((action) => this.#apply(action) ?? []);
    // Results are cached by the identity of a view.
    this.#view = {
      index: this.#base.index + 1,
      features: this.#base.features,
      table: <T extends TableName>(name: T) =>
        (this.#tables.get(name) ?? this.#base.table(name)) as TableView<T>,
    };
    return changes;
  }

  #isCurrent(action: Action): boolean {
    const row = this.#view.table(action.table).get(rowId(action));
    if (row !== undefined) return row.meta.version === action.expect;
    return action.expect === null && !this.#actions.has(rowKey(action));
  }

  #apply(action: Action): Change | null {
    const key = rowKey(action);
    const earlier = this.#actions.get(key);
    if (action.kind === "check") {
      if (earlier === undefined) this.#actions.set(key, action);
      return null;
    }
    const { expect } = earlier ?? action;
    if (action.kind === "remove" && expect === null) this.#actions.delete(key);
    else this.#actions.set(key, { ...action, expect } as Action);
    const table = this.#tables.get(action.table) ?? new DraftTable(action.table, this.#base);
    this.#tables.set(action.table, table);
    const before = table.get(rowId(action));
    const after = action.kind === "put" ? this.#withMeta(action, before) : undefined;
    table.replace(before, after);
    return { table: action.table, before: before ?? null, after: after ?? null } as Change;
  }

  #withMeta({ table, row }: Extract<Action, { kind: "put" }>, before: Stored | undefined): Stored {
    const [version, now] = [this.#base.index + 1, this.#now];
    const created = before?.meta ?? { createdVersion: version, createdAt: now };
    const meta = { ...created, version, updatedAt: now };
    return Object.assign({}, completeRow(table, row), { meta });
  }
}

function rowId(action: Action): string {
  return action.kind === "put" ? action.row.id : action.id;
}

function rowKey(action: Action): string {
  return `${action.table}/${rowId(action)}`;
}

/** A `TableView` of any table. */
interface Rows {
  readonly size: number;
  get(id: string): Stored | undefined;
  all(): IterableIterator<Stored>;
  withIdPrefix(prefix: string): IterableIterator<Stored>;
  by(index: string, value: string): IterableIterator<Stored>;
  count(index: string, value: string): number;
  stamp(index: string, value: string): object;
}

class DraftTable implements Rows {
  readonly #base: Rows;
  readonly #written: Table<Stored>;
  /** The rows of the base that the draft has changed or removed. */
  readonly #hidden: Table<Stored>;

  constructor(name: TableName, base: View) {
    this.#base = base.table(name) as Rows;
    this.#written = new Table<never>(tableDefinitions[name].indexes) as unknown as Table<Stored>;
    this.#hidden = this.#written.emptyCopy();
  }

  get size(): number {
    return this.#base.size - this.#hidden.size + this.#written.size;
  }

  replace(before: Stored | undefined, after: Stored | undefined): void {
    const written = before && this.#written.get(before.id);
    if (before !== undefined && written === undefined) this.#hidden.replace(undefined, before);
    if (written !== undefined || after !== undefined) this.#written.replace(written, after);
  }

  get(id: string): Stored | undefined {
    return this.#written.get(id) ?? (this.#hidden.get(id) ? undefined : this.#base.get(id));
  }

  all(): IterableIterator<Stored> {
    return this.#combine(this.#base.all(), this.#written.ids());
  }

  withIdPrefix(prefix: string): IterableIterator<Stored> {
    const ids = this.#written.ids().filter((id) => id.startsWith(prefix));
    return this.#combine(this.#base.withIdPrefix(prefix), ids);
  }

  by(index: string, value: string): IterableIterator<Stored> {
    const rows = this.#base.by(index, value);
    if (!this.#hasChanged(index, value)) return rows;
    return this.#combine(rows, this.#written.idsBy(index, value));
  }

  count(index: string, value: string): number {
    const kept = this.#base.count(index, value) - this.#hidden.countBy(index, value);
    return kept + this.#written.countBy(index, value);
  }

  stamp(index: string, value: string): object {
    // A new object matches no cached result.
    return this.#hasChanged(index, value) ? {} : this.#base.stamp(index, value);
  }

  #hasChanged(index: string, value: string): boolean {
    return this.#hidden.countBy(index, value) + this.#written.countBy(index, value) > 0;
  }

  /** Yields the rows in ID order. */
  *#combine(baseRows: Iterable<Stored>, writtenIds: readonly string[]): Generator<Stored> {
    const written = writtenIds.flatMap((id) => this.#written.get(id) ?? []);
    let next = 0;
    for (const row of baseRows) {
      for (let own = written[next]; own !== undefined && own.id < row.id; own = written[++next])
        yield own;
      if (this.#hidden.get(row.id) === undefined) yield row;
    }
    yield* written.slice(next);
  }
}
