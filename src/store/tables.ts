/** All tables of the cluster, empty. */
import type { Stored } from "../model/stored.ts";
import { mapTables, tableDefinitions } from "./definitions.ts";
import { Table } from "./table.ts";
import type { TableName, Tables } from "./types.ts";

export type TableSet = { readonly [T in TableName]: Table<Tables[T]> };

export function emptyTables(): TableSet {
  return mapTables((name) => new Table<never>(tableDefinitions[name].indexes));
}

/** A table seen as rows that have an id and a version, for code that is alike for every table. */
export function tableOf(tables: TableSet, name: TableName): Table<Stored> {
  return tables[name] as unknown as Table<Stored>;
}

/** A row as this release has it, whichever release wrote it. */
export function completeRow<R extends Pick<Stored, "id">>(name: TableName, row: R): R {
  const { complete } = tableDefinitions[name];
  return complete === undefined ? row : (complete(row as never) as unknown as R);
}
