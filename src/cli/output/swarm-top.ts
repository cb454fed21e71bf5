/** The picture of `shoal top`: nodes by load, services, and the tasks that a person should look at. */
import type { NodeJson, ServiceJson, TaskJson } from "../../specs/engine-types.ts";
import { renderTable } from "./table.ts";
import { ellipsis, humanDuration, naturalOrder } from "./units.ts";

export interface SwarmState {
  readonly nodes: readonly NodeJson[];
  readonly services: readonly ServiceJson[];
  /** Those that are to run. */
  readonly tasks: readonly TaskJson[];
  /** Shares of processors and memory in use, by node. */
  readonly loads: Readonly<Record<string, { readonly CPU: number; readonly Memory: number }>>;
}
/** Null: as long and as wide as it gets. */
export interface Screen {
  readonly rows: number | null;
  readonly columns: number | null;
}

const barCells = 10;
/** Lines for headings and the space between the parts. */
const frameRows = 10;
const secondMs = 1000;
/** As `renderTable` lays columns out. */
const columnWidthMin = 10;
const padding = 3;
/** Least room for names and for notes where a table is wider than the screen, in characters. */
const nameMin = 12;
const noteMin = 30;
/** Characters that a cut name keeps at its end: a task's slot. */
const endKept = 4;

export function swarmTop(state: SwarmState, screen: Screen, nowMs: number): string {
  const { nodes, tasks } = state;
  const ready = nodes.filter(({ Status }) => Status.State === "ready").length;
  const running = tasks.filter(({ Status }) => Status.State === "running").length;
  const leader = nodes.find(({ ManagerStatus }) => ManagerStatus?.Leader === true);
  const head = `${ready} of ${nodes.length} nodes ready, ${running} of ${tasks.length} tasks run, ${
    leader === undefined ? "no leader" : `${nameOf(leader)} leads`
  }`;
  const parts = [nodeRows(state), serviceRows(state), taskRows(state, nowMs)];
  const heights = share(
    parts.map((rows) => rows.length),
    screen.rows === null ? null : screen.rows - frameRows,
  );
  const titles = [
    ["NODE", "STATE", "ROLE", "TASKS", "CPU", "MEMORY"],
    ["SERVICE", "TASKS", "IMAGE", "UPDATE"],
    ["NEWEST TASKS", "NODE", "STATE", "FOR", "NOTE"],
  ];
  const tables = parts.flatMap((rows, at) => {
    if (rows.length === 0) return [];
    const title = titles[at] ?? [];
    const shown = withShortNames(title, rows.slice(0, heights[at]), screen.columns);
    const left = rows.length - shown.length;
    return [renderTable(title, shown) + (left > 0 ? `… and ${left} more\n` : "")];
  });
  return [`${head}\n`, ...tables]
    .join("\n")
    .trimEnd()
    .split("\n")
    .map((line) => ellipsis(line.trimEnd(), screen.columns ?? Number.POSITIVE_INFINITY))
    .join("\n");
}

/** Names are cut where they would push the last column, which says why a task waits, off the screen. */
function withShortNames(
  title: readonly string[],
  rows: readonly (readonly string[])[],
  columns: number | null,
): readonly (readonly string[])[] {
  if (columns === null) return rows;
  const widthOf = (at: number) =>
    Math.max(...[title, ...rows].map((row) => [...(row[at] ?? "")].length));
  const last = title.length - 1;
  const others = title
    .slice(1, last)
    .reduce((sum, _, at) => sum + Math.max(columnWidthMin, widthOf(at + 1) + padding), padding);
  const room = Math.max(nameMin, columns - others - Math.min(noteMin, widthOf(last)));
  return rows.map(([name = "", ...rest]) => [shortened(name, room), ...rest]);
}

function shortened(name: string, length: number): string {
  const letters = [...name];
  if (letters.length <= length) return name;
  return `${letters.slice(0, length - endKept - 1).join("")}…${letters.slice(-endKept).join("")}`;
}

/** The fullest node first. */
function nodeRows({ nodes, tasks, loads }: SwarmState): readonly (readonly string[])[] {
  const loadOf = ({ ID }: NodeJson) => loads[ID];
  return [...nodes]
    .sort(
      (a, b) =>
        (loadOf(b)?.CPU ?? -1) - (loadOf(a)?.CPU ?? -1) || naturalOrder(nameOf(a), nameOf(b)),
    )
    .map((node) => {
      const load = loadOf(node);
      const { Availability, Role } = node.Spec;
      return [
        nameOf(node),
        Availability === "active" ? node.Status.State : `${node.Status.State}, ${Availability}`,
        node.ManagerStatus?.Leader === true ? "leader" : Role,
        String(tasks.filter(({ NodeID }) => NodeID === node.ID).length),
        load === undefined ? "-" : bar(load.CPU),
        load === undefined ? "-" : bar(load.Memory),
      ];
    });
}

/** Services with missing tasks first. */
function serviceRows({ services }: SwarmState): readonly (readonly string[])[] {
  const missing = ({ ServiceStatus }: ServiceJson) =>
    (ServiceStatus?.DesiredTasks ?? 0) - (ServiceStatus?.RunningTasks ?? 0);
  return [...services]
    .sort((a, b) => missing(b) - missing(a) || naturalOrder(a.Spec.Name ?? "", b.Spec.Name ?? ""))
    .map(({ Spec, ServiceStatus, UpdateStatus }) => [
      plain(Spec.Name ?? ""),
      `${ServiceStatus?.RunningTasks ?? 0}/${ServiceStatus?.DesiredTasks ?? 0}`,
      plain((Spec.TaskTemplate.ContainerSpec?.Image ?? "").replace(/@sha256:.*$/, "")),
      (UpdateStatus?.State ?? "").replaceAll("_", " "),
    ]);
}

/** Tasks that do not run first, then the newest. */
function taskRows({ nodes, services, tasks }: SwarmState, nowMs: number) {
  const names = new Map<string | undefined, string>([
    ...nodes.map((node) => [node.ID, nameOf(node)] as const),
    ...services.map(({ ID, Spec }) => [ID, plain(Spec.Name ?? "")] as const),
  ]);
  const runs = ({ Status }: TaskJson) => Number(Status.State === "running");
  return [...tasks]
    .sort((a, b) => runs(a) - runs(b) || (a.Status.Timestamp < b.Status.Timestamp ? 1 : -1))
    .map(({ ServiceID, Slot, NodeID, Status }) => [
      [names.get(ServiceID) ?? ServiceID, ...(Slot ? [Slot] : [])].join("."),
      names.get(NodeID) ?? "-",
      Status.State,
      humanDuration(Math.max(secondMs, nowMs - Date.parse(Status.Timestamp))),
      plain(Status.Err ?? ""),
    ]);
}

function nameOf(node: NodeJson): string {
  return plain(node.Spec.Name || node.Description?.Hostname || node.ID);
}

function bar(part: number): string {
  const full = Math.round(Math.min(1, Math.max(0, part)) * barCells);
  return `${"█".repeat(full)}${"░".repeat(barCells - full)} ${String(Math.round(part * 100)).padStart(3)}%`;
}

/** Text of users without what a terminal would obey. */
function plain(text: string): string {
  return text.replace(/[\p{Cc}\p{Cf}]+/gu, " ");
}

/** Rows for each part: what it needs, and where there is no room for all, an equal share. */
function share(wanted: readonly number[], room: number | null): readonly number[] {
  if (room === null) return wanted;
  const given = wanted.map(() => 0);
  for (let left = room; left > 0; ) {
    const open = wanted.flatMap((count, at) => (count > (given[at] ?? 0) ? [at] : []));
    if (open.length === 0) break;
    for (const at of open.slice(0, left)) given[at] = (given[at] ?? 0) + 1;
    left -= open.length;
  }
  return given;
}
