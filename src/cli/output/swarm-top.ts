/** Renders the `shoal top` screen: nodes sorted by load, services, and pending or recent tasks. */
import {
  formatErrorRate,
  formatLatency,
  formatRate,
  formatState,
  formatValidity,
} from "../../features/http/model/format.ts";
import type { RouteStatus } from "../../features/http/model/status.ts";
import type {
  NodeJson,
  ServiceHealthJson,
  ServiceJson,
  TaskJson,
} from "../../specs/engine-types.ts";
import { renderTable } from "./table.ts";
import { ellipsis, humanDuration, naturalOrder } from "./units.ts";

export interface SwarmState {
  readonly nodes: readonly NodeJson[];
  readonly services: readonly ServiceJson[];
  /** The tasks whose desired state is running. */
  readonly tasks: readonly TaskJson[];
  /** CPU and memory utilization as fractions, keyed by node ID. */
  readonly loads: Readonly<Record<string, { readonly CPU: number; readonly Memory: number }>>;
  /** The verdicts by service ID. Earlier releases and dockerd have none. */
  readonly health?: ReadonlyMap<string, ServiceHealthJson>;
  readonly routes?: readonly RouteStatus[];
}
/** The terminal size. Null means unlimited. */
export interface Screen {
  readonly rows: number | null;
  readonly columns: number | null;
}

const barCells = 10;
/** The number of rows reserved for headings and blank lines. */
const reservedRows = 10;
/** The heading, the blank line and the count of omitted rows of the table of routes. */
const routeTableRows = 3;
const secondMs = 1000;
/** The column metrics that `renderTable` uses. */
const columnWidthMin = 10;
const padding = 3;
/** The minimum widths of the name and note columns when a table is wider than the screen. */
const nameWidthMin = 12;
const noteWidthMin = 30;
/**
 * The number of trailing characters kept in a truncated name, so that a task's slot stays visible.
 */
const suffixLength = 4;

export function renderSwarmTop(state: SwarmState, screen: Screen, nowMs: number): string {
  const { nodes, tasks } = state;
  const ready = nodes.filter(({ Status }) => Status.State === "ready").length;
  const verdicts = [...(state.health?.values() ?? [])];
  const sum = (key: "Running" | "Wanted") => verdicts.reduce((total, one) => total + one[key], 0);
  const [running, wanted] =
    verdicts.length > 0
      ? [sum("Running"), sum("Wanted")]
      : [tasks.filter(({ Status }) => Status.State === "running").length, tasks.length];
  const leader = nodes.find(({ ManagerStatus }) => ManagerStatus?.Leader === true);
  const statusLine = `${ready} of ${nodes.length} nodes ready, ${running} of ${wanted} tasks running, ${
    leader === undefined ? "no leader" : `leader ${nodeName(leader)}`
  }`;
  const routes = routeRows(state, nowMs);
  const sections = [nodeRows(state), serviceRows(state), routes, taskRows(state, nowMs)];
  const heights = allocateRows(
    sections.map((rows) => rows.length),
    screen.rows === null
      ? null
      : screen.rows - reservedRows - (routes.length > 0 ? routeTableRows : 0),
  );
  const titles = [
    ["NODE", "STATE", "ROLE", "TASKS", "CPU", "MEMORY"],
    ["SERVICE", "TASKS", "IMAGE", "STATE"],
    ["ROUTE", "REQ/S", "5XX", "P95", "CERT", "STATE"],
    ["NEWEST TASKS", "NODE", "STATE", "FOR", "NOTE"],
  ];
  const tables = sections.flatMap((rows, index) => {
    if (rows.length === 0) return [];
    const title = titles[index] ?? [];
    const visibleRows = withShortNames(title, rows.slice(0, heights[index]), screen.columns);
    const remaining = rows.length - visibleRows.length;
    return [renderTable(title, visibleRows) + (remaining > 0 ? `… and ${remaining} more\n` : "")];
  });
  return [`${statusLine}\n`, ...tables]
    .join("\n")
    .trimEnd()
    .split("\n")
    .map((line) => ellipsis(line.trimEnd(), screen.columns ?? Number.POSITIVE_INFINITY))
    .join("\n");
}

/**
 * Truncates long names so that the last column stays on the screen. That column explains why a task
 * is pending.
 */
function withShortNames(
  title: readonly string[],
  rows: readonly (readonly string[])[],
  columns: number | null,
): readonly (readonly string[])[] {
  if (columns === null) return rows;
  const columnWidth = (index: number) =>
    Math.max(...[title, ...rows].map((row) => [...(row[index] ?? "")].length));
  const last = title.length - 1;
  const middleWidth = title
    .slice(1, last)
    .reduce(
      (sum, _, index) => sum + Math.max(columnWidthMin, columnWidth(index + 1) + padding),
      padding,
    );
  const available = Math.max(
    nameWidthMin,
    columns - middleWidth - Math.min(noteWidthMin, columnWidth(last)),
  );
  return rows.map(([name = "", ...rest]) => [truncateName(name, available), ...rest]);
}

function truncateName(name: string, length: number): string {
  const letters = [...name];
  if (letters.length <= length) return name;
  return `${letters.slice(0, length - suffixLength - 1).join("")}…${letters.slice(-suffixLength).join("")}`;
}

/** Returns the node rows, with the highest CPU load first. */
function nodeRows({ nodes, tasks, loads }: SwarmState): readonly (readonly string[])[] {
  const getLoad = ({ ID }: NodeJson) => loads[ID];
  return [...nodes]
    .sort(
      (a, b) =>
        (getLoad(b)?.CPU ?? -1) - (getLoad(a)?.CPU ?? -1) || naturalOrder(nodeName(a), nodeName(b)),
    )
    .map((node) => {
      const load = getLoad(node);
      const { Availability, Role } = node.Spec;
      return [
        nodeName(node),
        Availability === "active" ? node.Status.State : `${node.Status.State}, ${Availability}`,
        node.ManagerStatus?.Leader === true ? "leader" : Role,
        String(tasks.filter(({ NodeID }) => NodeID === node.ID).length),
        load === undefined ? "-" : renderBar(load.CPU),
        load === undefined ? "-" : renderBar(load.Memory),
      ];
    });
}

/** Returns the service rows. Services with a problem come first, followed by those that lack tasks. */
function serviceRows({ services, health }: SwarmState): readonly (readonly string[])[] {
  return services
    .map(({ ID, Spec, ServiceStatus, UpdateStatus }) => {
      const verdict = health?.get(ID);
      const running = verdict?.Running ?? ServiceStatus?.RunningTasks ?? 0;
      const wanted = verdict?.Wanted ?? ServiceStatus?.DesiredTasks ?? 0;
      const image = (Spec.TaskTemplate.ContainerSpec?.Image ?? "").replace(/@sha256:.*$/, "");
      const note = verdict ? describeVerdict(verdict) : UpdateStatus?.State?.replaceAll("_", " ");
      return {
        isProblem: verdict?.Severity === "problem",
        missing: wanted - running,
        cells: [Spec.Name ?? "", `${running}/${wanted}`, image, note ?? ""].map(sanitize),
      };
    })
    .sort(
      (a, b) =>
        Number(b.isProblem) - Number(a.isProblem) ||
        b.missing - a.missing ||
        naturalOrder(a.cells[0] ?? "", b.cells[0] ?? ""),
    )
    .map(({ cells }) => cells);
}

/** Returns the route rows. Routes with a problem come first, followed by the busiest. */
function routeRows({ routes = [] }: SwarmState, nowMs: number): readonly (readonly string[])[] {
  const isServing = ({ State }: RouteStatus) => Number(State === "serving");
  const requests = ({ Traffic }: RouteStatus) => Traffic?.Requests ?? 0;
  return routes
    .toSorted((a, b) => isServing(a) - isServing(b) || requests(b) - requests(a))
    .map((route) => [
      route.Route,
      formatRate(route.Traffic),
      formatErrorRate(route.Traffic),
      formatLatency(route.Traffic),
      formatValidity(route, nowMs),
      formatState(route),
    ]);
}

/** Leaves out the task count, which has its own column. */
function describeVerdict({ State, Summary, Error: error }: ServiceHealthJson): string {
  const summary = Summary.replace(/(, )?\d+ of \d+ tasks running(; )?/, "");
  return [State.replaceAll("-", " "), summary, error].filter((text) => text !== "").join(": ");
}

/** Returns the task rows. Tasks that are not running come first, followed by the newest. */
function taskRows({ nodes, services, tasks }: SwarmState, nowMs: number) {
  const names = new Map<string | undefined, string>([
    ...nodes.map((node) => [node.ID, nodeName(node)] as const),
    ...services.map(({ ID, Spec }) => [ID, sanitize(Spec.Name ?? "")] as const),
  ]);
  const runningRank = ({ Status }: TaskJson) => Number(Status.State === "running");
  return [...tasks]
    .sort(
      (a, b) =>
        runningRank(a) - runningRank(b) || (a.Status.Timestamp < b.Status.Timestamp ? 1 : -1),
    )
    .map(({ ServiceID, Slot, NodeID, Status }) => [
      [names.get(ServiceID) ?? ServiceID, ...(Slot ? [Slot] : [])].join("."),
      names.get(NodeID) ?? "-",
      Status.State,
      humanDuration(Math.max(secondMs, nowMs - Date.parse(Status.Timestamp))),
      sanitize(Status.Err ?? ""),
    ]);
}

function nodeName(node: NodeJson): string {
  return sanitize(node.Spec.Name || node.Description?.Hostname || node.ID);
}

function renderBar(fraction: number): string {
  const filled = Math.round(Math.min(1, Math.max(0, fraction)) * barCells);
  return `${"█".repeat(filled)}${"░".repeat(barCells - filled)} ${String(Math.round(fraction * 100)).padStart(3)}%`;
}

/** Replaces control characters in user-supplied text with spaces. */
function sanitize(text: string): string {
  return text.replace(/[\p{Cc}\p{Cf}]+/gu, " ");
}

/**
 * Distributes the available rows among the tables. If not all rows fit, the tables get equal
 * shares.
 */
function allocateRows(needed: readonly number[], available: number | null): readonly number[] {
  if (available === null) return needed;
  const allocated = needed.map(() => 0);
  for (let remaining = available; remaining > 0;) {
    const unsatisfied = needed.flatMap((count, index) =>
      count > (allocated[index] ?? 0) ? [index] : [],
    );
    if (unsatisfied.length === 0) break;
    for (const index of unsatisfied.slice(0, remaining))
      allocated[index] = (allocated[index] ?? 0) + 1;
    remaining -= unsatisfied.length;
  }
  return allocated;
}
