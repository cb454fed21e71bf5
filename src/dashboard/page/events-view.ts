/** The recent events of the swarm and of the task containers on all nodes. */
import { type ComponentChild, h } from "preact";
import { describeMissingNodes, type EventRow, type EventsResponse } from "./activity.ts";
import { jsonRequest } from "./engine.ts";
import { formatAge, shortId, withoutDigest } from "./format.ts";
import { loader } from "./loader.ts";
import type { Overview } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { type SearchableRow, SearchableTable } from "./table.ts";

const refreshIntervalMs = 3_000;
const attributesShownMax = 4;

export function eventsView(overview: Overview): ComponentChild {
  return loader("events", {
    load: () => jsonRequest<EventsResponse>("GET", "/events"),
    intervalMs: refreshIntervalMs,
    render: ({ events, missingNodes }) => [
      warningList(describeMissingNodes(missingNodes)),
      h(SearchableTable, {
        headers: ["Time", "Event", "Object", "Node", "Details"],
        rows: events.map((event) => toRow(event, overview)),
        emptyText: "There were no events in the last hour. Follow new ones with `docker events`.",
      }),
    ],
  });
}

function toRow(event: EventRow, { nodes, services }: Overview): SearchableRow {
  const { key, time, node, type, action, actorId, attributes, repeats } = event;
  const name =
    attributes["name"]?.replace(/(\.[a-z0-9]{25})+$/, "").replace(/[0-9a-f]{32,}/, shortId) ||
    nodes[actorId]?.name ||
    shortId(actorId);
  const service = services[attributes["com.docker.swarm.service.id"] ?? actorId];
  const href = service ? `#/services/${service.id}` : nodes[actorId] && `#/nodes/${actorId}`;
  const isFailure = action === "oom" || (action === "die" && attributes["exitCode"] !== "0");
  const details = Object.entries(attributes)
    .filter(
      ([label, value]) => label !== "name" && value !== "" && !label.startsWith("com.docker."),
    )
    .sort(([a], [b]) => Number(b === "exitCode") - Number(a === "exitCode"))
    .slice(0, attributesShownMax)
    .map(
      ([label, value]) =>
        `${label}=${/^[0-9a-f]{64}$/.test(value) ? shortId(value) : withoutDigest(value)}`,
    )
    .join(" ");
  const title = new Date(time).toISOString();
  return {
    key,
    keywords: [action, name, details],
    facets: { Type: type, Node: node },
    cells: [
      h("span", { class: "when", title }, `${formatAge(time)} ago`),
      [
        h("span", { class: isFailure ? "short" : "" }, `${type} ${action}`),
        repeats && ` (${repeats.count} times in ${formatAge(repeats.since, time)})`,
      ],
      href === undefined ? name : h("a", { href }, name),
      node,
      details,
    ],
  };
}
