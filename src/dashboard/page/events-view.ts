/** The recent events of the swarm and of the task containers on all nodes. */
import { type ComponentChild, h } from "preact";
import { describeMissingNodes, type EventRow, type EventsResponse } from "./activity.ts";
import { jsonRequest } from "./engine.ts";
import { formatAge, shortId, withoutDigest } from "./format.ts";
import { loader } from "./loader.ts";
import { warningList } from "./plan-view.ts";
import { type SearchableRow, SearchableTable } from "./table.ts";

const refreshIntervalMs = 3_000;
const attributesShownMax = 4;

export function eventsView(): ComponentChild {
  return loader("events", {
    load: () => jsonRequest<EventsResponse>("GET", "/events"),
    intervalMs: refreshIntervalMs,
    render: ({ events, missingNodes }) => [
      warningList(describeMissingNodes(missingNodes)),
      h(SearchableTable, {
        headers: ["Time", "Event", "Object", "Node", "Details"],
        rows: events.map(toRow),
        emptyText: "There were no events in the last hour.",
      }),
    ],
  });
}

function toRow({ key, time, node, type, action, actorId, attributes }: EventRow): SearchableRow {
  const name = attributes["name"]?.replace(/(\.[a-z0-9]{25})+$/, "") ?? shortId(actorId);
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
      `${type} ${action}`,
      name,
      node,
      details,
    ],
  };
}
