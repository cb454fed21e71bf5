/** Renders the task tables of `service ps` and `node ps`. */

import type { NodeJson, PortConfig, ServiceJson, TaskJson } from "../../specs/engine-types.ts";
import { type Cli, warn } from "../cli.ts";
import { DaemonError } from "../client.ts";
import { escapeLine } from "./escape.ts";
import { type ListLayout, renderList } from "./list.ts";
import { ellipsis, naturalOrder, shortId, timeAgo } from "./units.ts";

/** The length to which errors are truncated unless --no-trunc is set. */
const errorLengthMax = 30;

export interface TaskListOptions {
  readonly format: string | null;
  readonly quiet: boolean;
  readonly noTrunc: boolean;
  readonly noResolve: boolean;
}
interface TaskRow {
  readonly task: TaskJson;
  readonly name: string;
  readonly node: string;
}

/**
 * Prints tasks sorted by name, newest first. Older tasks in the same slot are indented and marked
 * with `\_`.
 */
export async function printTasks(
  cli: Cli,
  tasks: readonly TaskJson[],
  options: TaskListOptions,
): Promise<void> {
  const names = new NameResolver(cli, options.noResolve);
  const rows: TaskRow[] = [];
  for (const task of tasks) {
    const service = await names.service(task.ServiceID);
    const slot = task.Slot || task.OneOff ? String(task.Slot ?? 0) : (task.NodeID ?? "");
    const name = slot === "" ? service : `${service}.${slot}`;
    rows.push({ task, name, node: await names.node(task.NodeID ?? "") });
  }
  rows.sort(
    (a, b) =>
      naturalOrder(a.name, b.name) ||
      (a.task.CreatedAt === b.task.CreatedAt
        ? 0
        : (a.task.CreatedAt ?? "") > (b.task.CreatedAt ?? "")
          ? -1
          : 1),
  );
  const isDefaultTable = options.format === null || /^table\b/.test(options.format);
  const indentedRows = rows.map((row, index) => {
    const isOlder = rows[index - 1]?.name === row.name;
    return isOlder && isDefaultTable && !options.quiet ? { ...row, name: ` \\_ ${row.name}` } : row;
  });
  const isComplete = options.noTrunc || options.quiet;
  cli.out.write(renderList(layout(cli, isComplete), indentedRows, options));
  if (isComplete || options.format !== null) return;
  for (const line of listCutErrors(rows)) warn(cli, escapeLine(line));
}

/** The table has room only for the start of an error, so the last failure of each service follows it. */
function listCutErrors(rows: readonly TaskRow[]): string[] {
  const failed = rows
    .filter(({ task }) => ["failed", "rejected"].includes(task.Status.State))
    .sort((a, b) => Date.parse(a.task.CreatedAt ?? "") - Date.parse(b.task.CreatedAt ?? ""));
  const latest = new Map(failed.map((row) => [row.task.ServiceID, row]));
  return [...latest.values()]
    .filter(({ task }) => (task.Status.Err ?? "").length > errorLengthMax)
    .map(({ task, name }) => `Last error of ${name} (${shortId(task.ID)}): ${task.Status.Err}`);
}

/**
 * Resolves service and node IDs to names, with a cache. The ID of a removed object is returned
 * unchanged.
 */
export class NameResolver {
  readonly #cli: Cli;
  readonly #noResolve: boolean;
  readonly #cache = new Map<string, Promise<string>>();
  constructor(cli: Cli, noResolve: boolean) {
    this.#cli = cli;
    this.#noResolve = noResolve;
  }
  service(id: string): Promise<string> {
    return this.#resolve(`/services/${id}`, id, (value) => (value as ServiceJson).Spec.Name ?? id);
  }
  node(id: string): Promise<string> {
    return this.#resolve(
      `/nodes/${id}`,
      id,
      (value) => (value as NodeJson).Spec.Name || (value as NodeJson).Description?.Hostname || id,
    );
  }
  #resolve(path: string, id: string, name: (value: unknown) => string): Promise<string> {
    if (this.#noResolve || id === "") return Promise.resolve(id);
    const cached = this.#cache.get(path);
    if (cached !== undefined) return cached;
    const lookup = this.#cli
      .engine()
      .json<unknown>("GET", path)
      .then(name)
      .catch((error: unknown) => {
        // The object has been removed, so fall back to its ID.
        if (error instanceof DaemonError && error.status === 404) return id;
        throw error;
      });
    this.#cache.set(path, lookup);
    return lookup;
  }
}

/** Formats ports as `*:8080->80/tcp`, sorted as in Docker. */
export function formatPorts(ports: readonly PortConfig[], separator: string): string {
  return [...ports]
    .sort(
      (a, b) =>
        (a.PublishedPort ?? 0) - (b.PublishedPort ?? 0) ||
        (a.TargetPort ?? 0) - (b.TargetPort ?? 0),
    )
    .map(
      (port) => `*:${port.PublishedPort ?? 0}->${port.TargetPort ?? 0}/${port.Protocol ?? "tcp"}`,
    )
    .join(separator);
}

function layout(cli: Cli, noTrunc: boolean): ListLayout<TaskRow> {
  return {
    columns: {
      ID: { header: "ID", value: ({ task }) => (noTrunc ? task.ID : shortId(task.ID)) },
      Name: { header: "NAME", value: ({ name }) => name },
      Image: {
        header: "IMAGE",
        value: ({ task }) => formatImage(task.Spec.ContainerSpec?.Image ?? "", noTrunc),
      },
      Node: { header: "NODE", value: ({ node }) => node },
      DesiredState: { header: "DESIRED STATE", value: ({ task }) => capitalize(task.DesiredState) },
      CurrentState: {
        header: "CURRENT STATE",
        value: ({ task }) =>
          `${capitalize(task.Status.State)} ${timeAgo(task.Status.Timestamp, cli.now()).toLowerCase()}`,
      },
      Error: { header: "ERROR", value: ({ task }) => formatError(task.Status.Err ?? "", noTrunc) },
      Ports: {
        header: "PORTS",
        value: ({ task }) => formatPorts(task.Status.PortStatus?.Ports ?? [], ","),
      },
    },
    table: ["ID", "Name", "Image", "Node", "DesiredState", "CurrentState", "Error", "Ports"],
    quiet: "ID",
  };
}

/** Shortens `busybox:latest@sha256:…` to `busybox:latest`, unless `noTrunc` is set. */
export function formatImage(image: string, noTrunc: boolean): string {
  return noTrunc || !image.includes("@") ? image : image.replace(/@sha256:[0-9a-f]+$/, "");
}
function formatError(error: string, noTrunc: boolean): string {
  if (error === "") return "";
  return `"${noTrunc ? error : ellipsis(error, errorLengthMax)}"`;
}
function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
