/** The list of volumes, secrets and configs. */
import { type ComponentChild, h } from "preact";
import { byName, formatAge, formatSize } from "./format.ts";
import { serviceLinks } from "./lists.ts";
import type { Overview, ServiceRow, VolumeRow } from "./overview.ts";
import type { ClusterState } from "./state.ts";
import { type SearchableRow, SearchableTable } from "./table.ts";
import { volumeLink } from "./volume-proposals.ts";

const emptyTexts = {
  "Managed volumes":
    "There are no managed volumes. Give a volume the label `shoal.volume`, and run `shoal stack deploy`.",
  "Other service volumes":
    "No service mounts another volume. Add one with `shoal service update --mount-add`.",
  Secrets: "There are no secrets. Create one with `shoal secret create NAME FILE`.",
  Configs: "There are no configs. Create one with `docker config create NAME FILE`.",
} as const;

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
          h("span", null, [
            serviceLinks(overview, (service) => service[kind].includes(name)),
            kind === "secrets" && backupLinks(managed, name),
          ]),
          `${formatAge(updatedAt)} ago`,
        ],
      }));
  const section = (
    title: keyof typeof emptyTexts,
    headers: readonly string[],
    rows: readonly SearchableRow[],
  ) => [h("h2", null, title), h(SearchableTable, { headers, rows, emptyText: emptyTexts[title] })];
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
          stateCell(volume),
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
    section("Secrets", ["Name", "Used by", "Last updated"], fileRows("secrets")),
    section("Configs", ["Name", "Used by", "Last updated"], fileRows("configs")),
  ]);
}

/** A notice can have several sentences, so only the volume's page shows it. */
function stateCell({ name, state, notice }: VolumeRow): ComponentChild {
  const severity = state === "ready" && notice === "" ? "ok" : "notice";
  return h("span", null, [
    h("span", { class: `state ${severity}` }, state),
    notice !== "" && [" ", h("a", { href: volumeLink(name) }, "Details")],
  ]);
}

function backupLinks(volumes: readonly VolumeRow[], secret: string): ComponentChild {
  return volumes
    .filter(({ backupSecret }) => backupSecret?.toLowerCase() === secret.toLowerCase())
    .map(({ name }) => h("a", { class: "chip", href: volumeLink(name) }, `backups of ${name}`));
}
