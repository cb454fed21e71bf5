/** The node page, which shows a node's details, tasks and controls. Admins also see its containers and images. */

import { type ComponentChild, h } from "preact";
import type { Propose } from "./dialog.ts";
import { formatAge, formatNodeState, formatTaskState } from "./format.ts";
import { field, onSubmit } from "./forms.ts";
import { HistoryCharts } from "./history-charts.ts";
import { hasRole } from "./identity.ts";
import { conditionsPanel } from "./node-conditions.ts";
import { containersSection } from "./node-containers.ts";
import { imagesSection } from "./node-images.ts";
import { maintenancePanel } from "./node-maintenance.ts";
import { type Availability, proposeAvailability, proposeLabel } from "./node-proposals.ts";
import { diskSection, formatReservations, resourcesSection } from "./node-resources.ts";
import type { NodeRow, Overview, TaskRow } from "./overview.ts";
import { pathsSection } from "./paths-view.ts";
import { table } from "./table.ts";
import { sectionTabs } from "./tabs.ts";

interface Props {
  readonly node: NodeRow;
  readonly tasks: readonly TaskRow[];
  readonly overview: Overview;
  readonly section: string;
  readonly query: URLSearchParams;
  readonly propose: Propose;
}
const availabilityLabels = { active: "Activate", pause: "Pause", drain: "Drain" };

export function NodeView(props: Props): ComponentChild {
  const { node, overview, section } = props;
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
      node.roundTripMs !== null && h("span", null, `${node.roundTripMs} ms from the leader`),
      h("span", null, node.platform),
      ...Object.entries(node.labels).map(([key, value]) =>
        h("span", { class: "chip" }, `${key}=${value}`),
      ),
    ]),
    conditionsPanel([node]),
    maintenancePanel(overview, node.id),
    hasRole("admin") &&
      sectionTabs(`#/nodes/${node.id}`, ["Overview", "Containers", "Images"], section),
    h("div", { key: section }, renderSection(props)),
  ]);
}

function renderSection(props: Props): ComponentChild {
  const { node, section, propose } = props;
  if (!["containers", "images"].includes(section)) return overviewSection(props);
  if (!hasRole("admin")) {
    return h("p", { class: "empty" }, `Viewing a node's ${section} requires the role admin.`);
  }
  return section === "images" ? imagesSection(node, propose) : containersSection(props);
}

function overviewSection({ node, tasks, overview, query, propose }: Props): ComponentChild {
  return [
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
    resourcesSection(node, tasks, overview.loads[node.id]),
    hasRole("admin") && [
      h("h2", null, "History"),
      h(HistoryCharts, { by: "node", name: node.name, query }),
    ],
    h("h2", null, "Tasks"),
    tasks.length === 0
      ? h("p", { class: "empty" }, "There are no tasks on this node.")
      : table(
          ["Service", "Task", "State", "Reserved", "Note", "Duration"],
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
              task.nanoCpus + task.memoryBytes > 0 && formatReservations([task]),
              task.error,
              formatAge(task.since),
            ],
          })),
        ),
    hasRole("admin") && [
      pathsSection(node),
      diskSection(node),
      h("h2", null, "Labels"),
      labelForm(node, propose),
    ],
  ];
}

function labelForm(node: NodeRow, propose: Propose): ComponentChild {
  const labels = Object.entries(node.labels).map(([key, value]) => ({
    key,
    cells: [
      key,
      value,
      h("button", { onClick: () => propose(proposeLabel(node, key, null)) }, "Remove"),
    ],
  }));
  const submit = onSubmit(({ key = "", value = "" }) => propose(proposeLabel(node, key, value)));
  return [
    labels.length > 0 && table(["Key", "Value", ""], labels),
    h("form", { class: "fields", onSubmit: submit }, [
      field("Key", h("input", { name: "key", required: true })),
      field("Value", h("input", { name: "value" })),
      h("button", null, "Set label"),
    ]),
  ];
}
