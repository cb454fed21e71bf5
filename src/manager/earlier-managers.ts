/** Managers of earlier releases lack some tables, and end when a log entry names one: such an entry waits until they are upgraded. */
import { failure } from "../lib/errors.ts";
import type { ActionGroup, TableName, View } from "../store/types.ts";

/** Tables that came after the first release, in words. */
const laterTables: ReadonlyMap<TableName, string> = new Map<TableName, string>([
  ["secrets", "secrets"],
  ["configs", "configs"],
  ["hostedManifests", "registry"],
]);

/** Throws `failed-precondition` with the name of a manager that could not apply these groups. */
export function requireTables(view: View, groups: readonly ActionGroup[]): void {
  const what = groups.flat().map(({ table }) => laterTables.get(table));
  const missing = what.find((words) => words !== undefined);
  if (missing === undefined) return;
  for (const { manager, description } of view.table("nodes").by("manager", "yes")) {
    // Only nodes of earlier releases do not say which certificate they hold.
    if (manager === null || description === null || description.certificate !== undefined) continue;
    throw failure(
      "failed-precondition",
      `manager ${description.hostname} is of an earlier release, which has no ${missing}; upgrade it first`,
    );
  }
}
