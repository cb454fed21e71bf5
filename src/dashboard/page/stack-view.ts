/** The list of stacks, and a stack's page with its services, file and history. */

import { type ComponentChild, h } from "preact";
import type { RevisionJson, StackFileJson } from "../../features/stacks/model/stack-plan.ts";
import { emptyState } from "./empty-state.ts";
import { apiRequest } from "./engine.ts";
import { compareNames, formatAge } from "./format.ts";
import { formatState } from "./health.ts";
import { historyTable } from "./history-table.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { LogSearch } from "./log-search.ts";
import type { HealthRow, Overview, ServiceRow } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { deploymentSection } from "./stack-deployment.ts";
import { StackForm } from "./stack-form.ts";
import { buildsSection } from "./stack-output.ts";
import { overviewSection } from "./stack-overview.ts";
import { type StackPageProps, withRevisions } from "./stack-page.ts";
import {
  deploymentLink,
  proposeStackRollback,
  stackApiPath,
  stackLink,
} from "./stack-proposals.ts";
import { SearchableTable } from "./table.ts";
import { sectionTabs } from "./tabs.ts";

export function stacksView({ services, health }: Overview): ComponentChild {
  const stacks = new Map<string, ServiceRow[]>();
  for (const service of Object.values(services)) {
    if (service.stack === "") continue;
    stacks.set(service.stack, [...(stacks.get(service.stack) ?? []), service]);
  }
  const rows = [...stacks]
    .sort(([a], [b]) => compareNames(a, b))
    .map(([name, members]) => {
      const verdicts = members.flatMap(({ id }) => health[id] ?? []);
      const updatedAt = Math.max(...members.map((service) => service.updatedAt));
      return {
        key: name,
        keywords: [...members.map((service) => service.name), ...verdicts.map(formatState)],
        cells: [
          h("a", { href: stackLink(name) }, name),
          stateCounts(verdicts),
          `${formatAge(updatedAt)} ago`,
        ],
      };
    });
  const headers = ["Name", "Services", "Last updated"];
  return h("div", null, [
    hasRole("deployer") &&
      h(
        "p",
        { class: "controls" },
        h("a", { class: "button main", href: "#/deploy" }, "Deploy a stack"),
      ),
    h(SearchableTable, { key: "stacks", headers, rows, emptyText: "There are no stacks yet." }),
  ]);
}

/** Renders the number of services in each state, such as `2 healthy`. */
function stateCounts(verdicts: readonly HealthRow[]): ComponentChild {
  return [...new Map(verdicts.map((verdict) => [verdict.state, verdict])).values()].map(
    (example) => {
      const count = verdicts.filter(({ state }) => state === example.state).length;
      return [
        h("span", { class: `state ${example.severity}` }, `${count} ${formatState(example)}`),
        " ",
      ];
    },
  );
}

export function StackView(props: StackPageProps): ComponentChild {
  const { name, section } = props;
  const labels = [
    "Overview",
    ...(hasRole("operator") ? ["Logs", "File", "Export"] : []),
    "History",
  ];
  return h("article", null, [
    h("h1", null, name),
    sectionTabs(stackLink(name), labels, section === "deployment" ? "history" : section),
    renderSection(props),
  ]);
}

function renderSection(props: StackPageProps): ComponentChild {
  const { name, query, overview } = props;
  switch (props.section) {
    case "logs":
      return h(LogSearch, { base: `${stackLink(name)}/logs`, stack: name, query, overview });
    case "file":
    case "export":
      return fileSection(props);
    case "history":
      return historySection(props);
    case "deployment":
      return deploymentSection(props);
    default:
      return overviewSection(props);
  }
}

/** The file is loaded only once, so that a reload never discards what the user has typed. */
function fileSection({ name, section, propose }: StackPageProps): ComponentChild {
  const query = section === "export" ? "?export=1" : "";
  return loader(section, {
    load: () => apiRequest<StackFileJson>("GET", `${stackApiPath(name)}/file${query}`),
    render: ({ File: text, Source, Revision, Drifted, Warnings }) => [
      h(
        "p",
        { class: "why" },
        Source === "deployed"
          ? `This file was deployed as revision ${Revision}.`
          : "This file is generated from the current services. It refers to existing secrets and configs.",
      ),
      Drifted &&
        warningList([
          "The services have changed since this file was deployed. The Export tab shows their current settings.",
        ]),
      warningList(Warnings),
      hasRole("deployer")
        ? h(StackForm, { name, text, propose })
        : h("pre", { class: "file" }, text),
    ],
  });
}

function historySection(props: StackPageProps): ComponentChild {
  const { name, propose } = props;
  const rollBack = (revision: number | null) => propose(proposeStackRollback(name, revision));
  const render = (revisions: readonly RevisionJson[]) =>
    revisions.length === 0
      ? emptyState(
          "This stack has no history. Deployments from the dashboard and from `shoal stack deploy` are recorded.",
        )
      : [
          hasRole("deployer") &&
            h(
              "p",
              { class: "controls" },
              h("button", { onClick: () => rollBack(null) }, "Restore the last good revision"),
            ),
          historyTable(revisions, hasRole("deployer") ? rollBack : null, (revision) =>
            deploymentLink(name, revision),
          ),
        ];
  return [withRevisions(props, render), buildsSection(name, (builds) => builds)];
}
