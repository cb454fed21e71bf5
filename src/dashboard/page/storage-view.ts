/** The list of volumes, secrets and configs. */
import { type ComponentChild, h } from "preact";
import { byName, formatAge, formatSize } from "./format.ts";
import { serviceLinks } from "./lists.ts";
import type { Overview, ServiceRow } from "./overview.ts";
import type { ClusterState } from "./state.ts";
import { type SearchableRow, SearchableTable } from "./table.ts";
import { volumeLink } from "./volume-proposals.ts";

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
        keywords: [name],
        cells: [
          name,
          serviceLinks(overview, (service) => service[kind].includes(name)),
          `${formatAge(updatedAt)} ago`,
        ],
      }));
  const section = (title: string, headers: readonly string[], rows: readonly SearchableRow[]) => [
    h("h2", null, title),
    h(SearchableTable, { headers, rows, emptyText: "None." }),
  ];
  return h("div", { class: "parts" }, [
    section(
      "Managed volumes",
      ["Name", "Mode", "Node", "Size", "Used by", "Last backup", "State"],
      managed.map((volume) => ({
        key: volume.id,
        keywords: [volume.name, volume.mode, volume.node, volume.state, ...volume.services],
        cells: [
          h("a", { href: volumeLink(volume.name) }, volume.name),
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
        keywords: [name],
        cells: [
          name,
          serviceLinks(overview, (service) => service.volumes.includes(name)),
          nodesWithVolume(name).join(", "),
        ],
      })),
    ),
    section("Secrets", ["Name", "Mounted by", "Last updated"], fileRows("secrets")),
    section("Configs", ["Name", "Mounted by", "Last updated"], fileRows("configs")),
  ]);
}
