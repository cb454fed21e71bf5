/**
 * Builds actions on rows. Except for insertRow(), each action fails its group if the row has
 * changed since it was read.
 */
import { tableDefinitions } from "./definitions.ts";
import type { Action, TableName, Tables } from "./types.ts";

/** Writes a row that must not exist yet. */
export function insertRow<T extends TableName>(table: T, row: Omit<Tables[T], "meta">): Action {
  return { table, kind: "put", row: toProposed(table, row), expect: null } as unknown as Action;
}

/** Writes `row` with some fields changed. */
export function updateRow<T extends TableName>(
  table: T,
  { meta, ...row }: Tables[T],
  changed: Partial<Omit<Tables[T], "id" | "meta">>,
): Action {
  return {
    table,
    kind: "put",
    row: toProposed(table, { ...row, ...changed }),
    expect: meta.version,
  } as unknown as Action;
}

export function removeRow<T extends TableName>(table: T, { id, meta }: Tables[T]): Action {
  return { table, kind: "remove", id, expect: meta.version } as unknown as Action;
}

/**
 * Writes nothing, but fails the group if this row has changed. Use it for rows that a decision was
 * based on.
 */
export function checkRow<T extends TableName>(table: T, { id, meta }: Tables[T]): Action {
  return { table, kind: "check", id, expect: meta.version } as unknown as Action;
}

/** Writes nothing, but fails the group if a row with this ID exists. */
export function checkAbsent(table: TableName, id: string): Action {
  return { table, kind: "check", id, expect: null } as unknown as Action;
}

function toProposed<T extends TableName>(table: T, row: Omit<Tables[T], "meta">): object {
  return tableDefinitions[table].addEarlierFields?.(row) ?? row;
}
