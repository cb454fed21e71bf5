/** Decides which rows a user who is limited to some stacks can see. */

import { getTaskLabels } from "../../../manager/common/lookup.ts";
import type { Secret } from "../../../model/secret.ts";
import type { Service } from "../../../model/service.ts";
import { readTaskApiAccess } from "../../../model/task-api.ts";
import type { TableName, Tables, TableView, View } from "../../../store/types.ts";
import { getVolumeStack } from "../../volumes/control/lookup.ts";
import { isPattern, overlaps } from "../model/quota.ts";
import { getGrantTime, isShared, ownsLabels, ownsStack, type UserSpec } from "../model/user.ts";

type VisibilityRule<T extends TableName> = (user: UserSpec, row: Tables[T], view: View) => boolean;

/** The rows of a table that is not listed here are visible only to admins. */
const rules: { readonly [T in TableName]?: VisibilityRule<T> } = {
  nodes: () => true,
  services: (user, { spec }) => ownsLabels(user, spec.labels),
  tasks: (user, task, view) => ownsLabels(user, getTaskLabels(view, task)),
  networks: (user, { spec }) =>
    spec.ingress || ownsLabels(user, spec.labels) || isShared(user, "network", spec.name),
  secrets: (user, row) => isFileVisible(user, "secret", row),
  configs: (user, row) => isFileVisible(user, "config", row),
  volumes: (user, volume, view) =>
    ownsStack(user, getVolumeStack(view, volume)) || isShared(user, "volume", volume.name),
  quotas: (user, { stack }) =>
    isPattern(stack) ? user.stacks.some((own) => overlaps(own, stack)) : ownsStack(user, stack),
  // The services of every stack use the logins of the whole swarm.
  registryLogins: (user, { stack }) => stack === "" || ownsStack(user, stack),
};

export function isVisible<T extends TableName>(
  user: UserSpec,
  view: View,
  table: T,
  row: Tables[T],
): boolean {
  return (rules[table] as VisibilityRule<T> | undefined)?.(user, row, view) ?? false;
}

/** Returns a view without the rows that the user cannot see, so that no lookup can find them. */
export function restrictView(view: View, user: UserSpec): View {
  return {
    ...view,
    unrestricted: view.unrestricted ?? view,
    table: (name) => filterTable(view.table(name), (row) => isVisible(user, view, name, row)),
  };
}

/** Returns since when the user has had the stack, or infinity. Older records may be another team's. */
export function findGrantTime(view: View, user: UserSpec, stack: string): number {
  const [row] = view.table("users").by("name", user.name);
  const patterns = user.stacks.filter((pattern) => ownsStack({ stacks: [pattern] }, stack));
  return row === undefined
    ? Infinity
    : Math.min(...patterns.map((pattern) => getGrantTime(row, pattern)));
}

function isFileVisible(user: UserSpec, kind: "secret" | "config", row: Secret): boolean {
  return ownsLabels(user, row.spec.labels) || isShared(user, kind, row.contentOf ?? row.spec.name);
}

export function filterTable<T extends TableName>(
  table: TableView<T>,
  keep: (row: Tables[T]) => boolean,
): TableView<T> {
  return {
    get size() {
      return [...filterRows(table.all(), keep)].length;
    },
    get(id) {
      const row = table.get(id);
      return row !== undefined && keep(row) ? row : undefined;
    },
    all: () => filterRows(table.all(), keep),
    withIdPrefix: (prefix) => filterRows(table.withIdPrefix(prefix), keep),
    by: (index, value) => filterRows(table.by(index, value), keep),
    count: (index, value) => [...filterRows(table.by(index, value), keep)].length,
    // A value that is derived from filtered rows must not be cached under the shared token.
    stamp: () => ({}),
  };
}

function* filterRows<R>(rows: Iterable<R>, keep: (row: R) => boolean): IterableIterator<R> {
  for (const row of rows) {
    if (keep(row)) yield row;
  }
}

/**
 * Returns the service of this name if it is a common client of the user's services, such as a proxy:
 * it is on a network that is shared with the user, where its name resolves anyway, and it does not
 * belong to another team.
 */
export function findSharedClient(user: UserSpec, view: View, name: string): Service | undefined {
  const [service] = view.table("services").by("name", name.toLowerCase());
  if (service === undefined) return undefined;
  const { labels, task } = service.spec;
  const isNeighbor = task.networks.some(({ target }) =>
    isShared(user, "network", view.table("networks").get(target)?.spec.name ?? ""),
  );
  const isOfTeam = [...view.table("users").all()].some(
    ({ spec }) => spec.role === "deployer" && ownsLabels(spec, labels),
  );
  const isProxy = readTaskApiAccess(labels)?.kind === "discover";
  return isNeighbor && (isProxy || !isOfTeam) ? service : undefined;
}
