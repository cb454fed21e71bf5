/** The services on a stack's page, with one line for each. */
import { type ComponentChild, h } from "preact";
import { byName, formatAge } from "./format.ts";
import { formatTaskCount, hasDetails, healthBadge } from "./health.ts";
import { portLinks, servicesTable } from "./lists.ts";
import type { Overview, ServiceRow } from "./overview.ts";
import { type Links, richText } from "./rich-text.ts";

/** A stack with more services gets a table with a search field. */
const listedServicesMax = 12;
const listedRoutesMax = 3;

export function servicesSection(
  services: readonly ServiceRow[],
  overview: Overview,
  links: Links,
): ComponentChild {
  const routesByService = Map.groupBy(Object.values(overview.routes), ({ serviceId }) => serviceId);
  const renderRow = (service: ServiceRow) => {
    const { id, name, image, updatedAt } = service;
    const health = overview.health[id];
    const count = formatTaskCount(service, health);
    const routes = (routesByService.get(id) ?? [])
      .slice(0, listedRoutesMax)
      .map(({ name }) => name);
    const isExplained = health !== undefined && hasDetails(health);
    return h("li", { key: id, "data-severity": health?.severity }, [
      h("a", { href: `#/services/${id}` }, name),
      h("span", null, healthBadge(health)),
      h("span", { class: "count why" }, count && [count, h("span", null, " tasks")]),
      h("p", { class: "why" }, isExplained ? richText(health.summary, links) : routes.join(", ")),
      h("span", { class: "image" }, [portLinks(service), h("code", { title: image }, image)]),
      h("span", { class: "when why" }, `${formatAge(updatedAt)} ago`),
    ]);
  };
  return h("section", { "aria-label": "Services" }, [
    h("h2", null, "Services"),
    services.length > listedServicesMax
      ? servicesTable(services, overview, "", listedServicesMax)
      : h("ul", { class: "card stack-services" }, services.toSorted(byName).map(renderRow)),
  ]);
}
