/** A stack's page, with its overview, logs, file and history. */

import { type ComponentChild, h } from "preact";
import type { RevisionJson, StackFileJson } from "../../features/stacks/model/stack-plan.ts";
import { emptyState } from "./empty-state.ts";
import { apiRequest } from "./engine.ts";
import { historyTable } from "./history-table.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { LogSearch } from "./log-search.ts";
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
import { sectionTabs } from "./tabs.ts";

export function StackView(props: StackPageProps): ComponentChild {
  const { name, section } = props;
  const labels = [
    "Overview",
    ...(hasRole("operator") ? ["Logs", "File", "Export"] : []),
    "History",
  ];
  return h("article", { class: "stack-page" }, [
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
