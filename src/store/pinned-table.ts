/** Keeps a table readable as it was, by recording the old version of each row that changes. */
import type { Stored } from "../model/stored.ts";
import { mergeIds, withoutIds } from "./sorted-ids.ts";
import type { Table, TableReader } from "./table.ts";

export class PinnedTable<R extends Stored> implements TableReader<R> {
  readonly size: number;
  /** Stops recording. The table must not be read afterwards. */
  readonly release: () => void;
  readonly #live: Table<R>;
  readonly #writeCount: number;
  /** The IDs of the rows that were created, changed or removed since the table was pinned. */
  readonly #changed = new Set<string>();
  /** The old versions of those rows; null until the first change. */
  #previousRows: Table<R> | null = null;

  constructor(live: Table<R>) {
    this.#live = live;
    this.#writeCount = live.writeCount;
    this.size = live.size;
    this.release = live.beforeChange((id, before) => {
      if (this.#changed.has(id)) return;
      this.#changed.add(id);
      this.#previousRows ??= live.emptyCopy();
      if (before !== undefined) this.#previousRows.replace(undefined, before);
    });
  }

  get(id: string): R | undefined {
    return this.#previousRows !== null && this.#changed.has(id)
      ? this.#previousRows.get(id)
      : this.#live.get(id);
  }

  ids(): readonly string[] {
    return this.#combine(this.#live.ids(), this.#previousRows?.ids());
  }

  idsBy(index: string, value: string): readonly string[] {
    return this.#combine(this.#live.idsBy(index, value), this.#previousRows?.idsBy(index, value));
  }

  countBy(index: string, value: string): number {
    return this.#previousRows === null
      ? this.#live.countBy(index, value)
      : this.idsBy(index, value).length;
  }

  stampBy(index: string, value: string): object {
    // A new object matches no cached result.
    return this.#hasChanged(index, value)
      ? this.#live.stampAt(index, value, this.#writeCount)
      : this.#live.stampBy(index, value);
  }

  #hasChanged(index: string, value: string): boolean {
    if (this.#previousRows === null) return false;
    if (this.#previousRows.countBy(index, value) > 0) return true;
    return this.#live.countBy(index, value) > 1
      ? this.#live.lastWriteBy(index, value) > this.#writeCount
      : this.#live.idsBy(index, value).some((id) => this.#changed.has(id));
  }

  /** Returns a copy, because the live table changes its arrays in place. */
  #combine(live: readonly string[], previousIds: readonly string[] | undefined): readonly string[] {
    if (previousIds === undefined) return live.slice();
    return mergeIds(withoutIds(live, this.#changed), previousIds);
  }
}
