/**
 * A table, which stores rows by ID and maintains their indexes. IDs are returned in sorted order.
 */
import { assert } from "../lib/assert.ts";
import type { Stored } from "../model/stored.ts";
import { ChangeLog, LoggedStamp } from "./change-log.ts";
import type { IndexDefinition } from "./indexes.ts";
import { ShardedMap } from "./sharded-map.ts";
import { SortedIds } from "./sorted-ids.ts";

/** The part of a table that a view reads. */
export type TableReader<R extends Stored> = Pick<
  Table<R>,
  "size" | "get" | "ids" | "idsBy" | "countBy" | "stampBy"
>;
type ChangeObserver<R> = (id: string, before: R | undefined) => void;

export class Table<R extends Stored> {
  readonly #observers = new Set<ChangeObserver<R>>();
  readonly #definitions: Readonly<Record<string, IndexDefinition<R>>>;
  readonly #rows = new ShardedMap<R>();
  readonly #ids = new SortedIds();
  readonly #indexes: ReadonlyMap<string, Index<R>>;
  #writeCount = 0;

  constructor(definitions: Readonly<Record<string, IndexDefinition<R>>>) {
    this.#definitions = definitions;
    this.#indexes = new Map(
      Object.entries(definitions).map(([name, definition]) => [
        name,
        { definition, buckets: new ShardedMap() },
      ]),
    );
  }

  get size(): number {
    return this.#rows.size;
  }

  get writeCount(): number {
    return this.#writeCount;
  }

  get(id: string): R | undefined {
    return this.#rows.get(id);
  }

  /** Returns all IDs in order. The array is valid only until the next write. */
  ids(): readonly string[] {
    return this.#ids.read();
  }

  /**
   * Returns the sorted IDs of the rows with this index value. The array is valid only until the
   * next write.
   */
  idsBy(index: string, value: string): readonly string[] {
    return readIds(this.#bucket(index, value));
  }

  countBy(index: string, value: string): number {
    const bucket = this.#bucket(index, value);
    return typeof bucket === "string" ? 1 : (bucket?.ids.size ?? 0);
  }

  /**
   * Returns a token that stays the same until a row with this index value is added, removed or
   * changed.
   */
  stampBy(index: string, value: string): object {
    const bucket = this.#bucket(index, value);
    if (bucket === undefined) return emptyStamp;
    if (typeof bucket === "string") return this.#rows.get(bucket) ?? emptyStamp;
    bucket.stamp ??= this.stampAt(index, value, bucket.lastWrite);
    return bucket.stamp;
  }

  /** Returns a new stamp, from which `listChanges` lists the changes since that `writeCount`. */
  stampAt(index: string, value: string, write: number): object {
    const bucket = this.#bucket(index, value);
    if (typeof bucket !== "object" || this.#definitions[index]?.changeKey === undefined) return {};
    bucket.log ??= new ChangeLog(bucket.lastWrite);
    return new LoggedStamp(bucket.log, write);
  }

  /** Returns the `writeCount` of the last change to an index value that several rows have. */
  lastWriteBy(index: string, value: string): number {
    const bucket = this.#bucket(index, value);
    assert(typeof bucket === "object", `several rows have the value ${value} of index ${index}`);
    return bucket.lastWrite;
  }

  /**
   * Returns the error for writing `row` if another row has one of its unique index values, and null
   * otherwise.
   */
  findUniqueConflict(row: R): "name-taken" | "stale" | null {
    for (const { definition, buckets } of this.#indexes.values()) {
      if (definition.unique === null) continue;
      for (const value of definition.indexValues(row)) {
        const holders = readIds(buckets.get(value));
        if (holders.some((id) => id !== row.id)) return definition.unique;
      }
    }
    return null;
  }

  /** Returns an empty table with the same indexes. */
  emptyCopy(): Table<R> {
    return new Table(this.#definitions);
  }

  /** Calls `observe` before each change of a row, until the returned function is called. */
  beforeChange(observe: ChangeObserver<R>): () => void {
    this.#observers.add(observe);
    return () => void this.#observers.delete(observe);
  }

  /**
   * Replaces the row `before` with `after`. An undefined `before` is an insert, and an undefined
   * `after` is a delete.
   */
  replace(before: R | undefined, after: R | undefined): void {
    for (const observe of this.#observers) observe(before?.id ?? after?.id ?? "", before);
    const write = ++this.#writeCount;
    for (const index of this.#indexes.values()) {
      reindex(index, before, after, write);
      logChange(index, before, write);
      logChange(index, after, write);
    }
    if (after === undefined) {
      assert(before !== undefined, "a replacement has an old row or a new row");
      this.#rows.delete(before.id);
      this.#ids.delete(before.id);
      return;
    }
    this.#rows.set(after.id, after);
    if (before === undefined) this.#ids.add(after.id);
  }

  #bucket(index: string, value: string): Bucket | undefined {
    const found = this.#indexes.get(index);
    assert(found !== undefined, `index ${index} exists in the table`);
    return found.buckets.get(value);
  }
}

/** The stamp that all empty results share. */
const emptyStamp: object = {};

interface Index<R> {
  readonly definition: IndexDefinition<R>;
  readonly buckets: ShardedMap<Bucket>;
}
/** The rows that have one index value. Most slots have one task, whose ID alone is stored. */
type Bucket = string | LargeBucket;
interface LargeBucket {
  readonly ids: SortedIds;
  /** The stamp is created on demand and reset when a row changes. */
  stamp: object | null;
  lastWrite: number;
  log?: ChangeLog;
}

function touch(bucket: LargeBucket, write: number): void {
  bucket.stamp = null;
  bucket.lastWrite = write;
}

function logChange<R>({ definition, buckets }: Index<R>, row: R | undefined, write: number): void {
  if (row === undefined || definition.changeKey === undefined) return;
  for (const value of definition.indexValues(row)) {
    const bucket = buckets.get(value);
    if (typeof bucket === "object")
      bucket.log?.add(write, definition.changeKey(row), bucket.ids.size);
  }
}

function readIds(bucket: Bucket | undefined): readonly string[] {
  return typeof bucket === "string" ? [bucket] : (bucket?.ids.read() ?? []);
}

/**
 * Returns a membership test. It builds a set only for several values, such as the thousands of
 * ports that a service can have.
 */
function memberTest(values: readonly string[]): (value: string) => boolean {
  if (values.length <= 1) return (value) => value === values[0];
  const set = new Set(values);
  return (value) => set.has(value);
}

function reindex<R extends Stored>(
  { definition, buckets }: Index<R>,
  before: R | undefined,
  after: R | undefined,
  write: number,
): void {
  if (before === undefined && after !== undefined) {
    for (const value of unique(definition.indexValues(after)))
      addId(buckets, value, after.id, write);
    return;
  }
  const oldValues = before === undefined ? [] : definition.indexValues(before);
  const newValues = after === undefined ? [] : definition.indexValues(after);
  if (oldValues.length + newValues.length === 0) return;
  const id = before?.id ?? after?.id;
  assert(id !== undefined, "a replacement has an old row or a new row");
  const [isOldValue, isNewValue] = [memberTest(oldValues), memberTest(newValues)];
  for (const value of unique(oldValues)) {
    const bucket = buckets.get(value);
    if (typeof bucket === "object") touch(bucket, write);
    if (isNewValue(value)) continue;
    if (typeof bucket === "object") bucket.ids.delete(id);
    if (typeof bucket !== "object" || bucket.ids.size === 0) buckets.delete(value);
  }
  for (const value of unique(newValues)) if (!isOldValue(value)) addId(buckets, value, id, write);
}

function unique(values: readonly string[]): Iterable<string> {
  return values.length <= 1 ? values : new Set(values);
}

function addId(buckets: ShardedMap<Bucket>, value: string, id: string, write: number): void {
  let bucket = buckets.get(value);
  if (bucket === undefined) return void buckets.set(value, id);
  if (typeof bucket === "string") {
    const ids = new SortedIds();
    ids.add(bucket);
    bucket = { ids, stamp: null, lastWrite: write };
    buckets.set(value, bucket);
  }
  bucket.ids.add(id);
  touch(bucket, write);
}
