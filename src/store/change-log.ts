/**
 * Records which rows of one index value have changed, so that a cache can follow the changes and
 * need not read all rows again. The log is local to a store, and starts with the first stamp.
 */

/** A log may always have this many entries. A longer one has no more entries than there are rows. */
const entriesKeptMin = 32;

export class ChangeLog {
  /** The table's write count from which the log is complete. */
  #since: number;
  #writes: number[] = [];
  #keys: string[] = [];

  constructor(since: number) {
    this.#since = since;
  }

  add(write: number, key: string, rowCount: number): void {
    if (this.#keys.at(-1) === key && this.#writes.at(-1) === write) return;
    this.#writes.push(write);
    if (this.#keys.push(key) <= Math.max(entriesKeptMin, rowCount)) return;
    const dropped = this.#keys.length >>> 1;
    this.#since = this.#writes[dropped - 1] as number;
    this.#writes = this.#writes.slice(dropped);
    this.#keys = this.#keys.slice(dropped);
  }

  /** Returns the keys of the writes after `from` and up to `to`, or null if some were dropped. */
  read(from: number, to: number): readonly string[] | null {
    if (from === to) return [];
    if (from < this.#since) return null;
    const countUpTo = (limit: number) => this.#writes.findLastIndex((write) => write <= limit) + 1;
    return this.#keys.slice(countUpTo(from), countUpTo(to));
  }
}

/** The stamp of an index value that has a log. */
export class LoggedStamp {
  /** It is the same for all stamps of one index value in one store, while that value has rows. */
  readonly log: ChangeLog;
  readonly write: number;

  constructor(log: ChangeLog, write: number) {
    this.log = log;
    this.write = write;
  }
}

/**
 * Returns the `changeKey` of each row that differs between two stamps, which may be in either
 * order. Keys can repeat. Returns null if the changes are unknown, as for stamps of two stores.
 */
export function listChanges(a: object, b: object): readonly string[] | null {
  if (a === b) return [];
  if (!(a instanceof LoggedStamp && b instanceof LoggedStamp) || a.log !== b.log) return null;
  return a.log.read(Math.min(a.write, b.write), Math.max(a.write, b.write));
}
