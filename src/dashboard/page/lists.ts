/** The lists of services, nodes and networks. */

import { type ComponentChild, h } from "preact";
import { byName, formatAge, formatNodeState, gibibytes, percent } from "./format.ts";
import { formatState, formatTaskCount, healthCell } from "./health.ts";
import { hasRole } from "./identity.ts";
import { conditionBadges } from "./node-conditions.ts";
import { maintenancePanel } from "./node-maintenance.ts";
import { disksTable, formatReservations } from "./node-resources.ts";
import type { Overview, ServiceRow } from "./overview.ts";
import { isInMesh, pathsTable } from "./paths-view.ts";
import type { ClusterState } from "./state.ts";
import { SearchableTable } from "./table.ts";
import { sectionTabs } from "./tabs.ts";

export const noServicesText =
  "There are no services yet. Create one with `shoal service create --name NAME IMAGE`.";

export function servicesView(overview: Overview): ComponentChild {
  const openForm = (path: string) => () => location.assign(path);
  return h("div", null, [
    hasRole("deployer") &&
      h("p", { class: "controls" }, [
        h("button", { onClick: openForm("#/services/new"), class: "main" }, "New service"),
        h("button", { onClick: openForm("#/deploy") }, "Deploy a stack"),
      ]),
    servicesTable(Object.values(overview.services), overview, noServicesText),
  ]);
}

export function servicesTable(
  services: readonly ServiceRow[],
  overview: Overview,
  emptyText: string,
  rowsMax: number = services.length,
): ComponentChild {
  const hasSeveralStacks = services.some(({ stack }) => stack !== services[0]?.stack);
  const rows = services.toSorted(byName).map((service) => {
    const health = overview.health[service.id];
    const { id, name, image, ports, stack, mode, updatedAt } = service;
    return {
      key: id,
      keywords: [name, image, ...ports],
      facets: {
        State: health === undefined ? "" : formatState(health),
        ...(hasSeveralStacks && { Stack: stack }),
        Mode: mode,
      },
      cells: [
        h("a", { href: `#/services/${id}` }, name),
        healthCell(health),
        formatTaskCount(service, health),
        mode,
        h("code", null, image),
        portLinks(service),
        h("span", { class: "when" }, `${formatAge(updatedAt)} ago`),
      ],
    };
  });
  const headers = ["Name", "State", "Tasks", "Mode", "Image", "Ports", "Last updated"];
  return h(SearchableTable, { key: "services", headers, rows, rowsMax, emptyText });
}

/** Renders the published ports. A TCP port of the routing mesh links to the dashboard's host. */
export function portLinks({ ports, meshPorts }: ServiceRow): ComponentChild[] {
  return ports.map((text) => {
    const port = Number.parseInt(text, 10);
    if (!text.endsWith("/tcp") || !meshPorts.includes(port))
      return h("span", { class: "chip" }, text);
    const href = `${port === 443 ? "https" : "http"}://${location.hostname}:${port}/`;
    return h("a", { class: "chip", href, target: "_blank", rel: "noreferrer" }, text);
  });
}

export function nodesView(
  state: ClusterState,
  overview: Overview,
  section: string,
): ComponentChild {
  if (!hasRole("admin")) return nodesTable(state, overview);
  const nodes = Object.values(overview.nodes);
  const renderSection = () => {
    if (section === "paths") return pathsTable(nodes);
    return section === "disks" ? disksTable() : nodesTable(state, overview);
  };
  return [
    maintenancePanel(overview, null),
    sectionTabs("#/nodes", ["Nodes", "Disks", ...(nodes.some(isInMesh) ? ["Paths"] : [])], section),
    renderSection(),
  ];
}

function nodesTable(state: ClusterState, overview: Overview): ComponentChild {
  // Other users see only the reservations of their own stacks.
  const isAdmin = hasRole("admin");
  const rows = Object.values(overview.nodes)
    .sort(byName)
    .map((node) => {
      const nodeState = formatNodeState(node);
      return {
        key: node.id,
        keywords: [
          node.name,
          node.address,
          ...Object.entries(node.labels).map((pair) => pair.join("=")),
        ],
        facets: { State: nodeState, Availability: node.availability, Role: node.role },
        cells: [
          h("a", { href: `#/nodes/${node.id}` }, node.name),
          h("span", { class: nodeState === "ready" ? "" : "short", title: node.stateMessage }, [
            nodeState,
            conditionBadges(node),
          ]),
          node.availability,
          node.isLeader ? "leader" : node.role,
          node.address,
          String(state.byNode.get(node.id)?.length ?? 0),
          formatUsage(String(node.nanoCpus / 1e9), overview.loads[node.id]?.cpu),
          formatUsage(gibibytes(node.memoryBytes), overview.loads[node.id]?.memory),
          ...(isAdmin ? [formatReservations(state.byNode.get(node.id) ?? [])] : []),
          node.featureLevel === null ? "" : `${node.engineVersion} (level ${node.featureLevel})`,
        ],
      };
    });
  const headers = [
    "Name",
    "State",
    "Availability",
    "Role",
    "Address",
    "Tasks",
    "CPUs",
    "Memory",
    ...(isAdmin ? ["Reserved"] : []),
    "Version",
  ];
  return h(SearchableTable, { key: "nodes", headers, rows, emptyText: "There are no nodes." });
}

function formatUsage(capacity: string, fraction: number | undefined): string {
  return fraction === undefined ? capacity : `${percent(fraction)} of ${capacity}`;
}

/** Renders links to the services for which `usesResource` returns true. */
export function serviceLinks(
  overview: Overview,
  usesResource: (service: ServiceRow) => boolean,
): ComponentChild {
  return Object.values(overview.services)
    .filter(usesResource)
    .sort(byName)
    .map((service) => h("a", { class: "chip", href: `#/services/${service.id}` }, service.name));
}

export function networksView(overview: Overview): ComponentChild {
  const rows = Object.values(overview.networks)
    .sort(byName)
    .map(({ id, name, subnet, isIngress, isInternal }) => {
      const kind = isIngress ? "ingress" : isInternal ? "internal" : "overlay";
      const isAttached = ({ networkIds, ports }: ServiceRow) =>
        networkIds.includes(id) || (isIngress && ports.length > 0);
      return {
        key: id,
        keywords: [name, subnet],
        facets: { Kind: kind },
        cells: [name, subnet, kind, serviceLinks(overview, isAttached)],
      };
    });
  const headers = ["Name", "Subnet", "Kind", "Services"];
  const emptyText =
    "There are no swarm networks yet. Create one with `shoal network create --driver overlay NAME`.";
  return h(SearchableTable, { key: "networks", headers, rows, emptyText });
}
