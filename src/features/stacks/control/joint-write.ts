/**
 * Combines the writes of services that are valid only together, such as two that swap their ports
 * or their shares of a quota, into one atomic group.
 */

import { type PublishedPort, portKey } from "../../../model/port.ts";
import type { Action, ActionGroup, TableView, View } from "../../../store/types.ts";
import { filterTable } from "../../access/control/visibility.ts";

/** Returns the view without the named services, whose current specs must not count. */
export function hideServices(view: View, names: readonly string[]): View {
  const hidden = new Set(names);
  return withServices(
    view,
    filterTable(view.table("services"), ({ spec }) => !hidden.has(spec.name)),
  );
}

/** Returns a view in which the named services claim no host name. */
export function hideRoutes(view: View, names: ReadonlySet<string>): View {
  const all = view.table("services");
  const others = filterTable(all, ({ spec }) => !names.has(spec.name));
  const by: typeof all.by = (index, value) =>
    (index === "http-host" ? others : all).by(index, value);
  return withServices(
    view,
    Object.assign(
      filterTable(all, () => true),
      { by },
    ),
  );
}

function withServices(view: View, services: TableView<"services">): View {
  return {
    ...view,
    table: (name) =>
      name === "services" ? (services as TableView<typeof name>) : view.table(name),
  };
}

/** `groups` were decided from `view`, each without the services of the others. */
export function joinGroups(view: View, groups: readonly ActionGroup[]): ActionGroup {
  const byRow = new Map<string, Action>();
  for (const action of groups.flat()) {
    // A row has its expected version only for the first action on it, and a write implies a check.
    const key = `${action.table}/${action.kind === "put" ? action.row.id : action.id}`;
    if (byRow.get(key)?.kind !== "put") byRow.set(key, action);
  }
  return withholdTakenPorts(view, [...byRow.values()]);
}

/**
 * The store rejects a row with an ingress port that another row has at that point of the group.
 * Such a port is left out of the endpoint, and the allocator adds it in its next pass.
 */
function withholdTakenPorts(view: View, group: ActionGroup): ActionGroup {
  const holders = new Map<string, string>();
  const listKeys = (ports: readonly PublishedPort[] = []) =>
    ports.filter(({ mode }) => mode === "ingress").map(portKey);
  const listCurrentKeys = (id: string) => listKeys(view.table("services").get(id)?.endpoint?.ports);
  for (const action of group) {
    if (action.table !== "services" || action.kind !== "put") continue;
    for (const key of listCurrentKeys(action.row.id)) holders.set(key, action.row.id);
  }
  return group.map((action) => {
    if (action.table !== "services" || action.kind !== "put") return action;
    const { id, endpoint } = action.row;
    if (endpoint === null) return action;
    for (const key of listCurrentKeys(id)) holders.delete(key);
    const ports = endpoint.ports.filter(
      (port) => port.mode === "host" || !holders.has(portKey(port)),
    );
    for (const key of listKeys(ports)) holders.set(key, id);
    return { ...action, row: { ...action.row, endpoint: { ...endpoint, ports } } };
  });
}
