/**
 * Finds rows. `lookUp` resolves a user's reference to a row by full ID, then by name, then by
 * unique ID prefix (moby daemon/cluster/helpers.go).
 */
import { failure } from "../../lib/errors.ts";
import type { Cluster } from "../../model/cluster.ts";
import type { Labels } from "../../model/stored.ts";
import type { Task } from "../../model/task.ts";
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

/** Returns the labels of the task's service, which an admin may have moved to another stack. */
export function getTaskLabels(view: View, task: Task): Labels {
  return view.table("services").get(task.serviceId)?.spec.labels ?? task.serviceLabels;
}

/** Returns the cluster row. Throws if this manager has not received it yet. */
export function requireCluster(view: View): Cluster {
  for (const cluster of view.table("clusters").all()) return cluster;
  throw failure(
    "unavailable",
    "this manager has not received the cluster's state yet; try again in a moment",
  );
}

/** Returns the cluster row, or null if it does not exist yet. */
export function findCluster(view: View): Cluster | null {
  const [cluster] = view.table("clusters").by("name", "default");
  return cluster ?? null;
}

export function nodeName(view: View, nodeId: string): string {
  return view.table("nodes").get(nodeId)?.description?.hostname ?? nodeId;
}

/** Returns true if the swarm must run no job, order no certificate and write to no repository. */
export function isDrill(view: View): boolean {
  const [cluster] = view.table("clusters").all();
  return cluster?.isDrill === true;
}
