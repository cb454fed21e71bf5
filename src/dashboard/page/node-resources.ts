/** Renders what the tasks of a node reserve, and what uses its disk. */
import { type ComponentChild, h } from "preact";
import type { DiskLevel } from "../../model/disk-level.ts";
import type { DiskUseKind } from "../../model/disk-usage.ts";
import { apiRequest } from "./engine.ts";
import { compareNames, formatBytes, formatCpus, formatSize, percent } from "./format.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { cpuMeter, meter } from "./meter.ts";
import type { LoadRow, NodeRow, TaskRow } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { table } from "./table.ts";

interface DiskJson {
  readonly Size: number;
  readonly Available: number;
  readonly Level: DiskLevel;
  readonly Complete: boolean;
  readonly Used: Readonly<Record<string, number>>;
  readonly Largest: readonly {
    readonly Kind: string;
    readonly Name: string;
    readonly Size: number;
  }[];
}
interface NodeDiskJson {
  readonly NodeID: string;
  readonly Hostname: string;
  readonly Error?: string;
  readonly Disk?: DiskJson;
}

const useLabels: Readonly<Record<string, string>> = {
  images: "Images",
  logs: "Logs",
  archive: "Archived logs",
  layers: "Writable layers",
  volumes: "Volumes",
  copies: "Standby and old copies of volumes",
  swarm: "Swarm state",
  other: "Other files of Shoal",
  foreign: "Files that do not belong to Shoal",
} satisfies Record<DiskUseKind, string>;

export function sumReservations(
  tasks: readonly TaskRow[],
  field: "nanoCpus" | "memoryBytes",
): number {
  return tasks.reduce((total, task) => total + task[field], 0);
}

export function formatReservations(tasks: readonly TaskRow[]): string {
  const cpus = formatCpus(sumReservations(tasks, "nanoCpus"));
  return `${cpus} CPUs, ${formatBytes(sumReservations(tasks, "memoryBytes"))}`;
}

export function resourcesSection(
  node: NodeRow,
  tasks: readonly TaskRow[],
  load: LoadRow | undefined,
): ComponentChild {
  const row = (
    key: string,
    field: "nanoCpus" | "memoryBytes",
    used: number | undefined,
    format: (amount: number) => string,
  ) => {
    const reserved = sumReservations(tasks, field);
    const capacity = node[field];
    const usageMeter = field === "nanoCpus" ? cpuMeter : meter;
    const cells = [
      key,
      format(capacity),
      used === undefined ? "unknown" : usageMeter(used, percent(used)),
      meter(capacity === 0 ? 0 : reserved / capacity, format(reserved)),
    ];
    return { key, cells };
  };
  // Viewers do not receive reservations, and other users only those of their stacks.
  const reserved = hasRole("admin") ? "Reserved" : "Reserved by your stacks";
  const headers = ["Resource", "Capacity", "In use", ...(hasRole("operator") ? [reserved] : [])];
  const rows = [
    row("CPUs", "nanoCpus", load?.cpu, formatCpus),
    row("Memory", "memoryBytes", load?.memory, formatBytes),
  ];
  return [
    h("h2", null, "Resources"),
    table(
      headers,
      rows.map(({ key, cells }) => ({ key, cells: cells.slice(0, headers.length) })),
    ),
  ];
}

/** A measurement reads every directory, so it is made only when the section opens. */
function loadDisks(nodeId: string, render: (nodes: NodeDiskJson[]) => ComponentChild) {
  const query = nodeId === "" ? "" : `?node=${nodeId}`;
  return loader("disks", {
    load: () => apiRequest<NodeDiskJson[]>("GET", `/shoal/v1/nodes/df${query}`),
    isExpensive: true,
    render: (nodes) => [
      warningList(
        nodes
          .filter(({ Disk }) => Disk?.Complete === false)
          .map(({ Hostname }) => `${Hostname} has too many files, so its sizes are lower bounds.`),
      ),
      render(nodes),
    ],
  });
}

function diskMeter({ Size, Available, Level }: DiskJson): ComponentChild {
  return [
    meter(1 - Available / Size, `${formatSize(Available)} of ${formatSize(Size)} free`),
    Level !== "enough" &&
      h("span", { class: `state ${Level === "full" ? "problem" : "notice"}` }, Level),
  ];
}

export function disksTable(): ComponentChild {
  const kinds = ["images", "logs", "archive", "volumes"];
  const toRow = ({ NodeID, Hostname, Disk, Error: reason }: NodeDiskJson) => ({
    key: NodeID,
    cells: [
      h("a", { href: `#/nodes/${NodeID}` }, Hostname),
      Disk === undefined ? h("span", { class: "short" }, reason) : diskMeter(Disk),
      ...kinds.map((kind) => Disk && formatSize(Disk.Used[kind] ?? 0)),
    ],
  });
  const headers = ["Node", "Disk", ...kinds.map((kind) => useLabels[kind] ?? kind)];
  return loadDisks("", (nodes) =>
    table(headers, nodes.toSorted((a, b) => compareNames(a.Hostname, b.Hostname)).map(toRow)),
  );
}

export function diskSection(node: NodeRow): ComponentChild {
  const renderUses = ({ Used, Largest }: DiskJson) =>
    Object.entries(Used)
      .filter(([, bytes]) => bytes > 0)
      .map(([kind, bytes]) => {
        const largest = Largest.filter(({ Kind }) => Kind === kind).map(
          ({ Name, Size }) => `${Name.replace(/(\.[a-z0-9]{25})+$/, "")} (${formatSize(Size)})`,
        );
        return {
          key: kind,
          cells: [useLabels[kind] ?? kind, formatSize(bytes), largest.join(", ")],
        };
      });
  return [
    h("h2", null, "Disk"),
    loadDisks(node.id, (nodes) =>
      nodes.map(({ Disk, Error: reason }) =>
        Disk === undefined
          ? h("p", { class: "error" }, `The disk could not be measured: ${reason}`)
          : [h("p", null, diskMeter(Disk)), table(["Use", "Size", "Largest"], renderUses(Disk))],
      ),
    ),
  ];
}
