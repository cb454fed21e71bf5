/** The list views for services, nodes, networks, storage and events. */

import { Component, type ComponentChild, h } from "preact";
import {
  compareNames,
  formatAge,
  formatSize,
  gibibytes,
  percent,
  plural,
  shortId,
  taskCounts,
} from "./format.ts";
import { hasRole } from "./identity.ts";
import type { Overview, ServiceRow } from "./overview.ts";
import { request } from "./session.ts";
import type { ClusterState } from "./state.ts";

export function table(
  headers: readonly string[],
  rows: readonly { readonly key: string; readonly cells: readonly ComponentChild[] }[],
): ComponentChild {
  return h(
    "div",
    { class: "scroll" },
    h("table", null, [
      h(
        "thead",
        null,
        h(
          "tr",
          null,
          headers.map((header) => h("th", { scope: "col" }, header)),
        ),
      ),
      h(
        "tbody",
        null,
        rows.map(({ key, cells }) =>
          h(
            "tr",
            { key },
            cells.map((cell, index) => h("td", { "data-head": headers[index] }, cell)),
          ),
        ),
      ),
    ]),
  );
}

const byName = (a: { readonly name: string }, b: { readonly name: string }) =>
  compareNames(a.name, b.name);

export function servicesView(
  state: ClusterState,
  overview: Overview,
  openForm: (id: "new" | "stack") => void,
): ComponentChild {
  const rows = Object.values(overview.services)
    .sort(byName)
    .map((service) => {
      const { running, desired } = taskCounts(service, state.byService.get(service.id) ?? []);
      return {
        key: service.id,
        cells: [
          h("a", { href: `#/services/${service.id}` }, service.name),
          h("span", { class: running < desired ? "short" : "" }, `${running}/${desired}`),
          service.mode,
          h("code", null, service.image),
          service.ports.join(", "),
          service.update === null ? "" : service.update.state.replace("_", " "),
          `${formatAge(service.updatedAt)} ago`,
        ],
      };
    });
  return h("div", null, [
    hasRole("deployer") &&
      h("p", { class: "controls" }, [
        h("button", { onClick: () => openForm("new"), class: "main" }, "New service"),
        h("button", { onClick: () => openForm("stack") }, "Deploy a stack"),
      ]),
    rows.length === 0
      ? h("p", { class: "empty" }, "There are no services yet.")
      : table(["Name", "Tasks", "Mode", "Image", "Ports", "Update", "Last updated"], rows),
  ]);
}

export function nodesView(state: ClusterState, overview: Overview): ComponentChild {
  return table(
    ["Name", "State", "Availability", "Role", "Address", "Tasks", "CPUs", "Memory", "Version"],
    Object.values(overview.nodes)
      .sort(byName)
      .map((node) => ({
        key: node.id,
        cells: [
          h("a", { href: `#/nodes/${node.id}` }, node.name),
          h(
            "span",
            { class: node.state === "ready" ? "" : "short", title: node.stateMessage },
            node.state,
          ),
          node.availability,
          node.isLeader ? "leader" : node.role,
          node.address,
          String(state.byNode.get(node.id)?.length ?? 0),
          formatUsage(String(node.nanoCpus / 1e9), overview.loads[node.id]?.cpu),
          formatUsage(gibibytes(node.memoryBytes), overview.loads[node.id]?.memory),
          node.engineVersion,
        ],
      })),
  );
}

function formatUsage(capacity: string, fraction: number | undefined): string {
  return fraction === undefined ? capacity : `${percent(fraction)} of ${capacity}`;
}

/** Renders links to the services for which `usesResource` returns true. */
function serviceLinks(
  overview: Overview,
  usesResource: (service: ServiceRow) => boolean,
): ComponentChild {
  return Object.values(overview.services)
    .filter(usesResource)
    .sort(byName)
    .map((service) => h("a", { class: "chip", href: `#/services/${service.id}` }, service.name));
}

export function networksView(overview: Overview): ComponentChild {
  if (Object.keys(overview.networks).length === 0)
    return h("p", { class: "empty" }, "There are no swarm networks yet.");
  return table(
    ["Name", "Subnet", "Kind", "Services"],
    Object.values(overview.networks)
      .sort(byName)
      .map(({ id, name, subnet, isIngress, isInternal }) => ({
        key: id,
        cells: [
          name,
          subnet,
          isIngress ? "published ports" : isInternal ? "internal" : "overlay",
          serviceLinks(
            overview,
            ({ networkIds, ports }) => networkIds.includes(id) || (isIngress && ports.length > 0),
          ),
        ],
      })),
  );
}

/** Lists the names of volumes, secrets and configs, with the services that use them. */
export function storageView(state: ClusterState, overview: Overview): ComponentChild {
  const services = Object.values(overview.services);
  const managed = Object.values(overview.volumes).sort(byName);
  const isManaged = (source: string, { name }: ServiceRow) =>
    managed.some((volume) =>
      source.includes("{{") ? volume.services.includes(name) : volume.name === source,
    );
  const unmanaged = services.flatMap((service) =>
    service.volumes.filter((source) => !isManaged(source, service)),
  );
  const volumes = [...new Set(unmanaged)].sort();
  const nodesWithVolume = (volume: string) => {
    const tasks = services
      .filter((service) => service.volumes.includes(volume))
      .flatMap((service) => state.byService.get(service.id) ?? []);
    const names = tasks.map(({ nodeId }) => overview.nodes[nodeId ?? ""]?.name ?? "");
    return [...new Set(names)].filter((name) => name !== "").sort();
  };
  const fileRows = (kind: "secrets" | "configs") =>
    Object.values(overview[kind])
      .sort(byName)
      .map(({ id, name, updatedAt }) => ({
        key: id,
        cells: [
          name,
          serviceLinks(overview, (service) => service[kind].includes(name)),
          `${formatAge(updatedAt)} ago`,
        ],
      }));
  const section = (
    title: string,
    headers: readonly string[],
    rows: Parameters<typeof table>[1],
  ) => [
    h("h2", null, title),
    rows.length === 0 ? h("p", { class: "empty" }, "None.") : table(headers, rows),
  ];
  return h("div", { class: "parts" }, [
    section(
      "Managed volumes",
      ["Name", "Mode", "Node", "Size", "Used by", "Last backup", "State"],
      managed.map((volume) => ({
        key: volume.id,
        cells: [
          volume.name,
          volume.mode,
          volume.node,
          volume.sizeBytes === null ? "" : formatSize(volume.sizeBytes),
          serviceLinks(overview, ({ name }) => volume.services.includes(name)),
          volume.lastBackupAt === null ? "none" : `${formatAge(volume.lastBackupAt)} ago`,
          volume.notice || volume.state,
        ],
      })),
    ),
    section(
      "Other service volumes",
      ["Name", "Used by", "Nodes"],
      volumes.map((name) => ({
        key: name,
        cells: [
          name,
          serviceLinks(overview, (service) => service.volumes.includes(name)),
          nodesWithVolume(name).join(", "),
        ],
      })),
    ),
    section("Secrets", ["Name", "Used by", "Last updated"], fileRows("secrets")),
    section("Configs", ["Name", "Used by", "Last updated"], fileRows("configs")),
  ]);
}

interface EventJson {
  Type: string;
  Action: string;
  Actor: { ID: string; Attributes?: Record<string, string> };
  timeNano: number;
}
const eventsMax = 500;
const hourSeconds = 3600;

/** Shows the events of the last hour and follows new ones. */
export class Events extends Component<object, { events: readonly EventJson[]; error: string }> {
  readonly #abortController = new AbortController();
  override state: { events: readonly EventJson[]; error: string } = { events: [], error: "" };

  override componentDidMount(): void {
    this.#read().catch((error: unknown) => {
      if (!this.#abortController.signal.aborted) this.setState({ error: String(error) });
    });
  }
  override componentWillUnmount(): void {
    this.#abortController.abort();
  }
  async #read(): Promise<void> {
    const since = Math.floor(Date.now() / 1000) - hourSeconds;
    const response = await request(`/api/events?since=${since}`, {
      signal: this.#abortController.signal,
    });
    const reader = response.body?.getReader();
    const decoder = new TextDecoder();
    let buffered = "";
    while (reader !== undefined) {
      const { done, value } = await reader.read();
      if (done) return;
      const lines = (buffered + decoder.decode(value, { stream: true })).split("\n");
      buffered = lines.pop() ?? "";
      const received = lines
        .filter((line) => line !== "")
        .map((line) => JSON.parse(line) as EventJson);
      this.setState(({ events }) => ({
        events: [...received.reverse(), ...events].slice(0, eventsMax),
      }));
    }
  }
  override render(): ComponentChild {
    const { events, error } = this.state;
    if (error !== "") return h("p", { class: "error" }, error);
    if (events.length === 0) return h("p", { class: "empty" }, "No events in the last hour.");
    return h("div", null, [
      h("p", null, plural(events.length, "event")),
      table(
        ["Time", "Event", "Object", "Details"],
        events.map((event) => ({
          key: `${event.timeNano} ${event.Actor.ID} ${event.Action}`,
          cells: [
            h("span", { class: "when" }, `${formatAge(event.timeNano / 1e6)} ago`),
            `${event.Type} ${event.Action}`,
            event.Actor.Attributes?.["name"] ?? event.Actor.ID.slice(0, 12),
            Object.entries(event.Actor.Attributes ?? {})
              .filter(
                ([key, value]) => key !== "name" && value !== "" && !/^com\.docker\./.test(key),
              )
              .slice(0, 4)
              // Shorten 64-digit IDs, which would otherwise fill the line.
              .map(
                ([key, value]) => `${key}=${/^[0-9a-f]{64}$/.test(value) ? shortId(value) : value}`,
              )
              .join(" "),
          ],
        })),
      ),
    ]);
  }
}
