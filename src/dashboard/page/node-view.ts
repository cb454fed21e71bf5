/** The node page, which shows a node's details, tasks and availability controls. */
import { type ComponentChild, h } from "preact";
import type { Propose } from "./dialog.ts";
import { formatAge, formatNodeState, formatTaskState, gibibytes, percent } from "./format.ts";
import { hasRole } from "./identity.ts";
import { conditionsPanel } from "./node-conditions.ts";
import { type Availability, proposeAvailability } from "./node-proposals.ts";
import type { NodeRow, Overview, TaskRow } from "./overview.ts";
import { table } from "./table.ts";

interface Props {
  readonly node: NodeRow;
  readonly tasks: readonly TaskRow[];
  readonly overview: Overview;
  readonly propose: Propose;
}
const availabilityLabels = { active: "Activate", pause: "Pause", drain: "Drain" };

export function NodeView({ node, tasks, overview, propose }: Props): ComponentChild {
  const load = overview.loads[node.id];
  return h("article", null, [
    h("h1", null, node.name),
    h("p", { class: "facts" }, [
      h(
        "span",
        { class: formatNodeState(node) === "ready" ? "" : "short" },
        `${formatNodeState(node)}${node.stateMessage === "" ? "" : `: ${node.stateMessage}`}`,
      ),
      h("span", null, node.isLeader ? "leader" : node.role),
      h("span", null, node.availability),
      h("span", null, node.address),
      h("span", null, [
        `${node.nanoCpus / 1e9} CPUs`,
        load !== undefined && ` (${percent(load.cpu)} in use)`,
        `, ${gibibytes(node.memoryBytes)}`,
        load !== undefined && ` (${percent(load.memory)} in use)`,
      ]),
      h("span", null, node.platform),
      ...Object.entries(node.labels).map(([key, value]) =>
        h("span", { class: "chip" }, `${key}=${value}`),
      ),
    ]),
    conditionsPanel([node]),
    hasRole("admin") &&
      h(
        "p",
        { class: "controls" },
        Object.entries(availabilityLabels)
          .filter(([availability]) => availability !== node.availability)
          .map(([availability, label]) =>
            h(
              "button",
              {
                class: availability === "drain" ? "bad" : "",
                onClick: () =>
                  propose(proposeAvailability(node, availability as Availability, overview)),
              },
              label,
            ),
          ),
      ),
    tasks.length === 0
      ? h("p", { class: "empty" }, "There are no tasks on this node.")
      : table(
          ["Service", "Task", "State", "Note", "Duration"],
          tasks.map((task) => ({
            key: task.id,
            cells: [
              h(
                "a",
                { href: `#/services/${task.serviceId}` },
                overview.services[task.serviceId]?.name ?? "removed",
              ),
              task.place === node.id ? "" : task.place,
              formatTaskState(task, overview),
              task.error,
              formatAge(task.since),
            ],
          })),
        ),
  ]);
}
