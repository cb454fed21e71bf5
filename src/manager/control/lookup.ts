/**
 * Resolves a user's reference to a row by full ID, then by name, then by unique ID prefix (moby
 * daemon/cluster/helpers.go).
 */
import { failure } from "../../lib/errors.ts";
import { tableDefinitions } from "../../store/definitions.ts";
import type { TableName, Tables, View } from "../../store/types.ts";

/**
 * Returns the row for `reference`. Throws ShoalError("not-found"), or "invalid" if the reference is
 * ambiguous, with Docker's messages.
 */
export function lookUp<T extends TableName>(view: View, table: T, reference: string): Tables[T] {
  const rows = view.table(table);
  const exact = rows.get(reference);
  if (exact !== undefined && !isRemoved(exact)) return exact;
  const { noun, name } = tableDefinitions[table];
  if (reference === "") throw failure("invalid", `${noun} ID or name must not be empty`);
  const lowercaseName = reference.toLowerCase();
  // There can be very many tasks, so use the ID at the end of a task's name to narrow the search.
  const candidates =
    table === "tasks"
      ? rows.withIdPrefix(lowercaseName.slice(lowercaseName.lastIndexOf(".") + 1) || ".")
      : rows.all();
  const nameMatches = [...candidates].filter(
    (row) => !isRemoved(row) && name(row).toLowerCase() === lowercaseName,
  );
  const prefixMatches = [...rows.withIdPrefix(reference)].filter((row) => !isRemoved(row));
  for (const matches of [nameMatches, prefixMatches]) {
    const [firstMatch, secondMatch] = matches;
    if (firstMatch === undefined) continue;
    if (secondMatch === undefined) return firstMatch;
    throw failure(
      "invalid",
      `${noun} ${reference} is ambiguous (${matches.length} matches found): use the full ID`,
    );
  }
  throw failure("not-found", `${noun} ${reference} not found`);
}

/** Returns whether the row is a removed network that is waiting for its last tasks to stop. */
function isRemoved(row: Tables[TableName]): boolean {
  return "removed" in row && row.removed;
}
