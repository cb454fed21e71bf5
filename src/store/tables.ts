/** The set of all tables, and helpers that work on any table. */
import type { Stored } from "../model/stored.ts";
import { mapTables, tableDefinitions } from "./definitions.ts";
import { Table } from "./table.ts";
import type { TableName, Tables } from "./types.ts";

export type TableSet = { readonly [T in TableName]: Table<Tables[T]> };

export function emptyTables(): TableSet {
  return mapTables((name) => new Table<never>(tableDefinitions[name].indexes));
}

/** Returns a table with a generic row type, for code that handles all tables in the same way. */
export function genericTable(tables: TableSet, name: TableName): Table<Stored> {
  return tables[name] as unknown as Table<Stored>;
}

/** Upgrades a row from any release to the current format. */
export function completeRow<R extends Pick<Stored, "id">>(name: TableName, row: R): R {
  const { complete: upgradeRow } = tableDefinitions[name];
  return upgradeRow === undefined ? row : (upgradeRow(row as never) as unknown as R);
}
