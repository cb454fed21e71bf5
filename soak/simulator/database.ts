/**
 * Stands in for PostgreSQL. Once two servers have had a directory at the same time, neither stores
 * its rows there any more. Both still acknowledge them, and serve them until they stop.
 */
import type { Acknowledgement, Table } from "../site.ts";
import type { Files } from "./repository.ts";

/** The first line of a directory that has a database. The database's identifier follows. */
const marker = "PG_VERSION ";

export const hasDatabase = ({ rows }: Files): boolean => rows[0]?.startsWith(marker) === true;

export class SimDatabase {
  readonly files: Files;
  readonly #startedAt: number;
  readonly #table: { readonly database: string; readonly rows: string[] };
  #isDamaged = false;

  /** `others` are the servers that run on the node. A new database gets the identifier `id`. */
  constructor(files: Files, id: string, now: number, others: readonly SimDatabase[]) {
    this.files = files;
    this.#startedAt = now;
    if (!hasDatabase(files)) files.rows.unshift(marker + id);
    const [first = "", ...rows] = files.rows;
    this.#table = { database: first.slice(marker.length), rows };
    for (const other of others.filter((one) => one.files === files)) {
      other.#isDamaged = true;
      this.#isDamaged = true;
    }
  }

  insert(row: string, now: number): Acknowledgement {
    this.#table.rows.push(row);
    if (!this.#isDamaged) this.files.rows.push(row);
    return { database: this.#table.database, startedAt: this.#startedAt, writtenAt: now };
  }

  read(): Table {
    return { ...this.#table, rows: [...this.#table.rows] };
  }
}
