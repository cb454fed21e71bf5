/** Tables of services, nodes, networks and files, and what happens in the cluster. */

import { Component, type ComponentChild, h } from "preact";
import type { Overview, ServiceRow } from "./overview.ts";
import { request } from "./session.ts";
import type { ClusterState } from "./state.ts";
import { ago, counts, gibibytes, inOrder, percent, plural, shortId } from "./words.ts";

export function table(
  heads: readonly string[],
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
          heads.map((head) => h("th", { scope: "col" }, head)),
        ),
      ),
      h(
        "tbody",
        null,
        rows.map(({ key, cells }) =>
          h(
            "tr",
            { key },
            cells.map((cell, index) => h("td", { "data-head": heads[index] }, cell)),
          ),
        ),
      ),
    ]),
  );
}

const byName = (a: { readonly name: string }, b: { readonly name: string }) =>
  inOrder(a.name, b.name);

export function servicesView(
  state: ClusterState,
  overview: Overview,
  open: (id: "new" | "stack") => void,
): ComponentChild {
  const rows = Object.values(overview.services)
    .sort(byName)
    .map((service) => {
      const { running, wanted } = counts(service, state.byService.get(service.id) ?? []);
      return {
        key: service.id,
        cells: [
          h("a", { href: `#/services/${service.id}` }, service.name),
          h("span", { class: running < wanted ? "short" : "" }, `${running}/${wanted}`),
          service.mode,
          h("code", null, service.image),
          service.ports.join(", "),
          service.update === null ? "" : service.update.state.replace("_", " "),
          `${ago(service.updatedAt)} ago`,
        ],
      };
    });
  return h("div", null, [
    h("p", { class: "controls" }, [
      h("button", { onClick: () => open("new"), class: "main" }, "New service"),
      h("button", { onClick: () => open("stack") }, "Deploy a stack"),
    ]),
    rows.length === 0
      ? h("p", { class: "empty" }, "No service runs here yet.")
      : table(["Name", "Tasks", "Mode", "Image", "Ports", "Update", "Changed"], rows),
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
          used(String(node.nanoCpus / 1e9), overview.loads[node.id]?.cpu),
          used(gibibytes(node.memoryBytes), overview.loads[node.id]?.memory),
          node.engineVersion,
        ],
      })),
  );
}

function used(all: string, share: number | undefined): string {
  return share === undefined ? all : `${percent(share)} of ${all}`;
}

/** Links to the services that `uses` is true of. */
function users(overview: Overview, uses: (service: ServiceRow) => boolean): ComponentChild {
  return Object.values(overview.services)
    .filter(uses)
    .sort(byName)
    .map((one) => h("a", { class: "chip", href: `#/services/${one.id}` }, one.name));
}

export function networksView(overview: Overview): ComponentChild {
  if (Object.keys(overview.networks).length === 0)
    return h("p", { class: "empty" }, "No network reaches over several nodes yet.");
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
          users(
            overview,
            ({ networkIds, ports }) => networkIds.includes(id) || (isIngress && ports.length > 0),
          ),
        ],
      })),
  );
}

/** Volumes, secrets and configs: names alone, with the services that use them. */
export function storageView(state: ClusterState, overview: Overview): ComponentChild {
  const services = Object.values(overview.services);
  const volumes = [...new Set(services.flatMap((one) => one.volumes))].sort();
  const nodesOf = (volume: string) => {
    const tasks = services
      .filter((one) => one.volumes.includes(volume))
      .flatMap((one) => state.byService.get(one.id) ?? []);
    const names = tasks.map(({ nodeId }) => overview.nodes[nodeId ?? ""]?.name ?? "");
    return [...new Set(names)].filter((name) => name !== "").sort();
  };
  const files = (kind: "secrets" | "configs") =>
    Object.values(overview[kind])
      .sort(byName)
      .map(({ id, name, updatedAt }) => ({
        key: id,
        cells: [name, users(overview, (one) => one[kind].includes(name)), `${ago(updatedAt)} ago`],
      }));
  const part = (title: string, heads: readonly string[], rows: Parameters<typeof table>[1]) => [
    h("h2", null, title),
    rows.length === 0 ? h("p", { class: "empty" }, "None.") : table(heads, rows),
  ];
  return h("div", { class: "parts" }, [
    part(
      "Volumes of services",
      ["Name", "Used by", "On"],
      volumes.map((name) => ({
        key: name,
        cells: [
          name,
          users(overview, (one) => one.volumes.includes(name)),
          nodesOf(name).join(", "),
        ],
      })),
    ),
    part("Secrets", ["Name", "Read by", "Changed"], files("secrets")),
    part("Configs", ["Name", "Read by", "Changed"], files("configs")),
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

/** The last hour's events, and new ones as they come. */
export class Events extends Component<object, { events: readonly EventJson[]; error: string }> {
  readonly #ended = new AbortController();
  override state: { events: readonly EventJson[]; error: string } = { events: [], error: "" };

  override componentDidMount(): void {
    this.#read().catch((error: unknown) => {
      if (!this.#ended.signal.aborted) this.setState({ error: String(error) });
    });
  }
  override componentWillUnmount(): void {
    this.#ended.abort();
  }
  async #read(): Promise<void> {
    const since = Math.floor(Date.now() / 1000) - hourSeconds;
    const response = await request(`/api/events?since=${since}`, { signal: this.#ended.signal });
    const reader = response.body?.getReader();
    const decoder = new TextDecoder();
    let held = "";
    while (reader !== undefined) {
      const { done, value } = await reader.read();
      if (done) return;
      const lines = (held + decoder.decode(value, { stream: true })).split("\n");
      held = lines.pop() ?? "";
      const found = lines
        .filter((line) => line !== "")
        .map((line) => JSON.parse(line) as EventJson);
      this.setState(({ events }) => ({
        events: [...found.reverse(), ...events].slice(0, eventsMax),
      }));
    }
  }
  override render(): ComponentChild {
    const { events, error } = this.state;
    if (error !== "") return h("p", { class: "error" }, error);
    if (events.length === 0)
      return h("p", { class: "empty" }, "Nothing happened in the last hour.");
    return h("div", null, [
      h("p", null, plural(events.length, "event")),
      table(
        ["When", "What", "Which", "Details"],
        events.map((event) => ({
          key: `${event.timeNano} ${event.Actor.ID} ${event.Action}`,
          cells: [
            h("span", { class: "when" }, `${ago(event.timeNano / 1e6)} ago`),
            `${event.Type} ${event.Action}`,
            event.Actor.Attributes?.["name"] ?? event.Actor.ID.slice(0, 12),
            Object.entries(event.Actor.Attributes ?? {})
              .filter(
                ([key, value]) => key !== "name" && value !== "" && !/^com\.docker\./.test(key),
              )
              .slice(0, 4)
              // Ids are as long as a line, and their beginnings name them as well.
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
