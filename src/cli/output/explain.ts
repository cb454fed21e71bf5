/** `service explain`: for each task where it is or what it waits for, and why. */
import type { ExplanationJson } from "../../specs/engine-types.ts";
import { renderFitted } from "./table.ts";
import { ago, naturalOrder } from "./units.ts";

/** One line a task; with `verbose` below it one line for each node, with the filter that refused it. */
export function explainText(
  tasks: readonly ExplanationJson[],
  verbose: boolean,
  nowMs: number,
  /** Of the terminal; null: lines may be of any length. */
  columns: number | null = null,
): string {
  const ordered = [...tasks].sort((a, b) => naturalOrder(a.TaskName, b.TaskName));
  const row = (task: ExplanationJson): string[] => [
    shortName(task),
    capital(task.State),
    task.NodeName || task.NodeID || "-",
    task.Since ? ago(task.Since, nowMs).toLowerCase() : "-",
    task.Reason,
  ];
  const header = ["NAME", "STATE", "NODE", "SINCE", "WHY"];
  if (!verbose) return renderFitted(header, ordered.map(row), columns);
  return ordered
    .map((task) => {
      const nodes = (task.Nodes ?? []).map((node) => [
        `  ${node.NodeName || node.NodeID}`,
        node.Fits ? "yes" : "no",
        node.Filter ?? "-",
        node.Reason,
      ]);
      const below =
        nodes.length === 0 ? "" : renderFitted(["  NODE", "FITS", "FILTER", "WHY"], nodes, columns);
      return `${renderFitted(header, [row(task)], columns)}${below}`;
    })
    .join("\n");
}

/** `web.1` of `web.1.TASKID`. */
function shortName(task: ExplanationJson): string {
  const end = `.${task.TaskID}`;
  return task.TaskName.endsWith(end) ? task.TaskName.slice(0, -end.length) : task.TaskName;
}
function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
