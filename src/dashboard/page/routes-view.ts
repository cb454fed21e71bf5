/** Renders the HTTP routes with their certificates and traffic. */
import { type ComponentChild, h } from "preact";
import { compareNames, plural } from "./format.ts";
import type { Overview, RouteRow } from "./overview.ts";
import { richText } from "./rich-text.ts";
import { judgeRoute } from "./stack-health.ts";
import { SearchableTable, table } from "./table.ts";

/** The maximum number of routes that the first page lists as needing attention. */
const attentionRowsMax = 20;
const headers = [
  "Route",
  "Service",
  "State",
  "Ready",
  "Certificate",
  "Requests/s",
  "5xx",
  "p95 below",
];

export function routesView(overview: Overview): ComponentChild {
  const rows = listRoutes(overview).map((route) => ({
    key: route.id,
    keywords: [route.name, route.target, route.certificate],
    facets: { State: route.state, Stack: route.stack },
    cells: renderCells(route),
  }));
  const emptyText =
    "There are no routes yet. Add one with `shoal service update --label-add shoal.http=HOST:PORT SERVICE`.";
  return h(SearchableTable, { key: "routes", headers, rows, emptyText });
}

export function serviceRoutes(overview: Overview, id: string): ComponentChild {
  const rows = listRoutes(overview)
    .filter(({ serviceId }) => serviceId === id)
    .map((route) => ({ key: route.id, cells: renderCells(route) }));
  return rows.length > 0 && h("section", { "aria-label": "Routes" }, table(headers, rows));
}

export function stackRoutes(overview: Overview, name: string): ComponentChild {
  const rows = listRoutes(overview)
    .filter(({ stack }) => stack === name)
    .map((route) => ({ key: route.id, cells: renderCells(route) }));
  return (
    rows.length > 0 &&
    h("section", { class: "domains" }, [h("h2", null, "Domains"), table(headers, rows)])
  );
}

/** Lists the routes that wait or are degraded. */
export function routesPanel(
  overview: Overview,
  omittedStacks: ReadonlySet<string>,
): ComponentChild {
  const routes = listRoutes(overview).filter(
    ({ state, stack }) => state !== "serving" && !omittedStacks.has(stack),
  );
  if (routes.length === 0) return null;
  const severity = routes.some((route) => judgeRoute(route) === "problem") ? "problem" : "notice";
  const items = routes
    .slice(0, attentionRowsMax)
    .map((route) =>
      h("li", { key: route.id }, [
        h(
          "a",
          { href: route.serviceId ? `#/services/${route.serviceId}` : "#/routes" },
          route.name,
        ),
        stateBadge(route),
        h("span", null, richText(route.reason)),
      ]),
    );
  const verb = routes.length === 1 ? "needs" : "need";
  return h("section", { class: `verdict attention ${severity}`, key: "routes" }, [
    h("h2", null, `${plural(routes.length, "route")} ${verb} attention`),
    h("ul", null, items),
    routes.length > items.length && h("a", { href: "#/routes" }, "Show all routes"),
  ]);
}

function listRoutes({ routes }: Overview): readonly RouteRow[] {
  return Object.values(routes).sort((a, b) => compareNames(a.name, b.name));
}

function stateBadge(route: RouteRow): ComponentChild {
  return h("span", { class: `state ${judgeRoute(route)}` }, route.state);
}

function renderCells(route: RouteRow): readonly ComponentChild[] {
  const { name, url, serviceId, target, reason } = route;
  return [
    url === null ? name : h("a", { href: url, target: "_blank", rel: "noreferrer" }, name),
    serviceId === "" ? target : h("a", { href: `#/services/${serviceId}` }, target),
    [stateBadge(route), reason !== "" && h("span", { class: "why" }, [" ", richText(reason)])],
    route.tasks,
    route.certificate,
    route.rate,
    route.errorRate,
    route.latency,
  ];
}
