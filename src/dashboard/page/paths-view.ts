/** Renders the paths between the nodes in the mesh, as `shoal node paths` lists them. */
import { type ComponentChild, h } from "preact";
import type { NodePathsJson, PathJson } from "../../features/mesh/model/status.ts";
import { emptyState } from "./empty-state.ts";
import { apiRequest } from "./engine.ts";
import { compareNames, formatSize } from "./format.ts";
import { loader } from "./loader.ts";
import type { NodeRow } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { type SearchableRow, SearchableTable } from "./table.ts";

/** Each load asks the nodes through their sessions. */
const reloadMs = 10_000;
/** The number of paths grows with the square of the nodes, so larger swarms show them by node. */
const listedNodesMax = 50;
const rowsMax = 500;
const headers = ["From", "To", "Path", "Via", "Round trip", "MTU", "Sent"];

export const isInMesh = (node: NodeRow): boolean => node.meshAddress !== "";

/** Renders the paths of all nodes. */
export function pathsTable(nodes: readonly NodeRow[]): ComponentChild {
  if (!nodes.some(isInMesh))
    return emptyState("The mesh is off. Switch it on with `shoal swarm update --mesh on`.");
  if (nodes.length <= listedNodesMax) return loadPaths("");
  const text = `The swarm has more than ${listedNodesMax} nodes. Open a node to see its paths.`;
  return h("p", { class: "empty" }, text);
}

/** Renders the paths of one node, or nothing if it is not in the mesh. */
export function pathsSection(node: NodeRow): ComponentChild {
  return isInMesh(node) && [h("h2", null, "Paths"), loadPaths(`?node=${node.id}`)];
}

function loadPaths(query: string): ComponentChild {
  return loader(`paths${query}`, {
    load: () => apiRequest<NodePathsJson[]>("GET", `/shoal/v1/nodes/paths${query}`),
    intervalMs: reloadMs,
    render(unsorted) {
      const nodes = byHostname(unsorted);
      const rows = nodes.flatMap((from) => byHostname(from.Paths).map((path) => toRow(from, path)));
      const problems = nodes.flatMap(({ Hostname, Error: reason }) =>
        reason === undefined ? [] : `The paths of ${Hostname} are unknown: ${reason}`,
      );
      return [
        warningList(problems),
        h(SearchableTable, { headers, rows, rowsMax, emptyText: "There are no paths to show." }),
      ];
    },
  });
}

function byHostname<T extends { readonly Hostname: string }>(items: readonly T[]): T[] {
  return items.toSorted((a, b) => compareNames(a.Hostname, b.Hostname));
}

function toRow(from: NodePathsJson, path: PathJson): SearchableRow {
  const { Type, Via, RoundTripMs: ms, MTU, SentBytes } = path;
  return {
    key: `${from.NodeID}/${path.NodeID}`,
    keywords: [from.Hostname, path.Hostname, Via],
    facets: { Path: Type },
    cells: [
      ...[from, path].map(({ NodeID, Hostname }) =>
        h("a", { href: `#/nodes/${NodeID}` }, Hostname),
      ),
      h("span", { class: Type === "none" ? "short" : "" }, Type),
      Via,
      ms !== null && `${ms.toFixed(ms < 10 ? 1 : 0)} ms`,
      MTU,
      formatSize(SentBytes),
    ],
  };
}
