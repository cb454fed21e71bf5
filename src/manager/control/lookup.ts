/** Finds the row that a user's reference names: a full id, then a name, then an id prefix that fits one row only (moby daemon/cluster/helpers.go). */
import { failure } from "../../lib/errors.ts";
import { tableDefinitions } from "../../store/definitions.ts";
import type { TableName, Tables, View } from "../../store/types.ts";

/** The row that `reference` names. Throws ShoalError("not-found") or, where it fits several, ("invalid") in docker's words. */
export function lookUp<T extends TableName>(view: View, table: T, reference: string): Tables[T] {
  const rows = view.table(table);
  const exact = rows.get(reference);
  if (exact !== undefined && !isRemoved(exact)) return exact;
  const { noun, name } = tableDefinitions[table];
  if (reference === "") throw failure("invalid", `${noun} ID or name must not be empty`);
  const wanted = reference.toLowerCase();
  // There can be very many tasks, but the name of each ends with its id.
  const candidates =
    table === "tasks"
      ? rows.withIdPrefix(wanted.slice(wanted.lastIndexOf(".") + 1) || ".")
      : rows.all();
  const named = [...candidates].filter(
    (row) => !isRemoved(row) && name(row).toLowerCase() === wanted,
  );
  const prefixed = [...rows.withIdPrefix(reference)].filter((row) => !isRemoved(row));
  for (const found of [named, prefixed]) {
    const [only, another] = found;
    if (only === undefined) continue;
    if (another === undefined) return only;
    throw failure(
      "invalid",
      `${noun} ${reference} is ambiguous (${found.length} matches found): use the full ID`,
    );
  }
  throw failure("not-found", `${noun} ${reference} not found`);
}

/** A network that only waits for its last tasks to end. */
function isRemoved(row: Tables[TableName]): boolean {
  return "removed" in row && row.removed;
}
