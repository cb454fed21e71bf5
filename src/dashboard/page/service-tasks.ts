/** The section of a service's page that explains its current tasks and lists the finished ones. */

import { type ComponentChild, h } from "preact";
import { emptyState } from "./empty-state.ts";
import { apiRequest, type ExplanationJson, listTasks, type TaskJson } from "./engine.ts";
import { compareNames, formatAge, formatTaskName, formatTaskState, shortId } from "./format.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import type { ServicePageProps } from "./service-page.ts";
import { table } from "./table.ts";

const historyRowsMax = 30;
const rejectedNodesMax = 50;
const terminalStates = new Set(["complete", "failed", "rejected", "shutdown", "orphaned"]);

export function tasksSection(props: ServicePageProps): ComponentChild {
  const { service, tasks } = props;
  return loader("tasks", {
    load: () =>
      Promise.all([
        apiRequest<{ Tasks: ExplanationJson[] }>("GET", `/shoal/v1/services/${service.id}/explain`),
        listTasks(service.id),
      ]),
    dependencies: [service, tasks],
    render: ([{ Tasks: explanations }, allTasks]) => [
      h("h2", null, "Task placement"),
      placementTable(props, explanations),
      taskHistory(props, allTasks),
    ],
  });
}

function placementTable(
  { service, overview }: ServicePageProps,
  explanations: readonly ExplanationJson[],
): ComponentChild {
  const rows = explanations
    .filter(({ State }) => !terminalStates.has(State))
    .sort((a, b) => compareNames(a.TaskName, b.TaskName))
    .map((explanation) => {
      const { TaskID, TaskName, State, NodeName, Reason, Since } = explanation;
      const task = overview.tasks[TaskID];
      const state = task === undefined ? State : formatTaskState(task, overview);
      const shellLink = `#/services/${service.id}/shell/${TaskID}`;
      return {
        key: TaskID,
        cells: [
          TaskName.replace(/(\.[a-z0-9]{25})+$/, ""),
          state,
          NodeName ?? "-",
          [Reason, NodeName === null && rejectedNodes(explanation)],
          h("span", { class: "when" }, formatAge(Since)),
          state === "running" && hasRole("deployer") && h("a", { href: shellLink }, "Shell"),
        ],
      };
    });
  return rows.length === 0
    ? emptyState("This service has no active tasks. `shoal service explain SERVICE` says why.")
    : table(["Task", "State", "Node", "Reason", "Duration", ""], rows);
}

function taskHistory(
  { service, overview }: ServicePageProps,
  tasks: readonly TaskJson[],
): ComponentChild {
  const rows = tasks
    .filter(({ Status }) => terminalStates.has(Status.State))
    .sort((a, b) => Date.parse(b.Status.Timestamp) - Date.parse(a.Status.Timestamp))
    .slice(0, historyRowsMax)
    .map(({ ID, Slot, NodeID = "-", Status }) => ({
      key: ID,
      cells: [
        formatTaskName(service.name, Slot),
        h("span", { class: Status.Err ? "short" : "" }, Status.State),
        overview.nodes[NodeID]?.name ?? shortId(NodeID),
        Status.Err ?? Status.Message ?? "",
        h("span", { class: "when" }, `${formatAge(Status.Timestamp)} ago`),
        hasRole("operator") && h("a", { href: `#/services/${service.id}/logs/${ID}` }, "Logs"),
      ],
    }));
  if (rows.length === 0) return null;
  return [
    h("h2", null, "Task history"),
    table(["Task", "State", "Node", "Reason", "Ended", ""], rows),
  ];
}

/** Lists the nodes that cannot run a pending task, with the reason for each. */
function rejectedNodes({ Nodes }: ExplanationJson): ComponentChild {
  const rejected = Nodes.filter(({ Fits }) => !Fits);
  if (rejected.length === 0) return null;
  const items = rejected
    .slice(0, rejectedNodesMax)
    .map((node) => h("li", null, `${node.NodeName}: ${node.Reason}`));
  return h("details", null, [
    h("summary", null, `${rejected.length} of ${Nodes.length} nodes cannot run this task`),
    h("ul", null, items),
  ]);
}
