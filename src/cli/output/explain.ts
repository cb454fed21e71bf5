/** Formats the output of `service explain`: why each task is on its node, or why it is pending. */
import type { ExplanationJson, NodeJson, ServiceHealthJson } from "../../specs/engine-types.ts";
import { escapeLine } from "./escape.ts";
import { renderWrappedTable } from "./table.ts";
import { naturalOrder, timeAgo } from "./units.ts";

const listedNodesMax = 10;

/** Formats the verdict, followed by the last error and the next step if there are any. */
export function verdictText(name: string, health: ServiceHealthJson): string {
  const { State, Summary, Error: error, Advice } = health;
  const lines = [
    `${name}: ${State.replaceAll("-", " ")}: ${Summary}`,
    ...(error === ""
      ? []
      : [`${["waiting", "not-ready"].includes(State) ? "Reason" : "Last error"}: ${error}`]),
    ...describeDeployment(name, health),
    ...(Advice === "" ? [] : [`Next step: ${Advice}`]),
    ...(health.Warning === undefined ? [] : [`Warning: ${health.Warning}`]),
  ];
  return lines.map((line) => `${escapeLine(line)}\n`).join("");
}

/** A deployment that has succeeded, or that the summary describes as an update, needs no line. */
function describeDeployment(name: string, { Deployment }: ServiceHealthJson): string[] {
  if (Deployment === undefined || ["deployed", "updating"].includes(Deployment.Outcome)) return [];
  const { Stack, Revision, Outcome, FailedService } = Deployment;
  const cause = ["", name].includes(FailedService) ? "" : `, because of service ${FailedService}`;
  return [
    `Last deployment: revision ${Revision}${Stack && ` of stack ${Stack}`}: ${Outcome}${cause}`,
  ];
}

/** Formats one line for each node that has conditions. */
export function conditionsText(nodes: readonly NodeJson[]): string {
  return nodes
    .filter(({ Status }) => Status.Conditions !== undefined)
    .slice(0, listedNodesMax)
    .map(({ Description, Status }) => `Node ${Description?.Hostname}: ${Status.Message}`)
    .map((line) => `${escapeLine(line)}\n`)
    .join("");
}

/**
 * Formats one line per task, with the newest task of each slot first. With `verbose`, each task is followed by one line per node, with the
 * filter that rejected the node.
 */
export function explainText(
  tasks: readonly ExplanationJson[],
  verbose: boolean,
  nowMs: number,
  /** The terminal width, or null for unlimited line length. */
  columns: number | null = null,
): string {
  const ordered = [...tasks].sort(
    (a, b) =>
      naturalOrder(shortName(a), shortName(b)) ||
      Date.parse(b.Since ?? "") - Date.parse(a.Since ?? "") ||
      0,
  );
  const row = (task: ExplanationJson): string[] => [
    shortName(task),
    capitalize(task.State),
    task.NodeName || task.NodeID || "-",
    task.Since ? timeAgo(task.Since, nowMs).toLowerCase() : "-",
    task.Reason,
  ];
  const header = ["NAME", "STATE", "NODE", "SINCE", "WHY"];
  if (!verbose) return renderWrappedTable(header, ordered.map(row), columns);
  return ordered
    .map((task) => {
      const nodes = (task.Nodes ?? []).map((node) => [
        `  ${node.NodeName || node.NodeID}`,
        node.Fits ? "yes" : "no",
        node.Filter ?? "-",
        node.Reason,
      ]);
      const nodeTable =
        nodes.length === 0
          ? ""
          : renderWrappedTable(["  NODE", "FITS", "FILTER", "WHY"], nodes, columns);
      return `${renderWrappedTable(header, [row(task)], columns)}${nodeTable}`;
    })
    .join("\n");
}

/** Shortens `web.1.TASKID` to `web.1`. */
function shortName(task: ExplanationJson): string {
  const suffix = `.${task.TaskID}`;
  return task.TaskName.endsWith(suffix) ? task.TaskName.slice(0, -suffix.length) : task.TaskName;
}
function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
