/** The list of stacks, and a stack's page with its services, file and history. */

import { type ComponentChild, h } from "preact";
import type { StackJson } from "../../features/expiry/model/stack-json.ts";
import type { RevisionJson, StackFileJson } from "../../features/stacks/model/stack-plan.ts";
import type { Propose } from "./dialog.ts";
import { apiRequest } from "./engine.ts";
import { byName, compareNames, formatAge, formatTime } from "./format.ts";
import { formatState } from "./health.ts";
import { historyTable } from "./history-table.ts";
import { hasRole } from "./identity.ts";
import { servicesTable } from "./lists.ts";
import { loader } from "./loader.ts";
import { LogSearch } from "./log-search.ts";
import type { HealthRow, Overview, ServiceRow } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { stackQuota } from "./quotas-view.ts";
import { stackRoutes } from "./routes-view.ts";
import { canariesSection } from "./stack-canaries.ts";
import { deploymentSection } from "./stack-deployment.ts";
import { StackForm } from "./stack-form.ts";
import { proposeStackRollback, stackApiPath, stackLink } from "./stack-proposals.ts";
import { proposeStackRemoval } from "./stack-removal.ts";
import type { ClusterState } from "./state.ts";
import { SearchableTable } from "./table.ts";
import { sectionTabs } from "./tabs.ts";
import { volumeLink } from "./volume-proposals.ts";

const historyIntervalMs = 3_000;
const expiryIntervalMs = 10_000;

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

interface Props {
  readonly name: string;
  readonly section: string;
  readonly query: URLSearchParams;
  readonly cluster: ClusterState;
  readonly overview: Overview;
  readonly propose: Propose;
}

export function StackView(props: Props): ComponentChild {
  const { name, section } = props;
  const labels = [
    "Services",
    ...(hasRole("operator") ? ["Logs", "File", "Export"] : []),
    "History",
  ];
  return h("article", null, [
    h("h1", null, name),
    sectionTabs(stackLink(name), labels, section),
    renderSection(props),
  ]);
}

function renderSection(props: Props): ComponentChild {
  const { name, query, overview } = props;
  switch (props.section) {
    case "logs":
      return h(LogSearch, { base: `${stackLink(name)}/logs`, stack: name, query, overview });
    case "file":
    case "export":
      return fileSection(props);
    case "history":
      return historySection(props);
    default:
      return servicesSection(props);
  }
}

function servicesSection(props: Props): ComponentChild {
  const { name, overview, propose } = props;
  const services = Object.values(overview.services).filter(({ stack }) => stack === name);
  const volumes = Object.values(overview.volumes).filter(({ stack }) => stack === name);
  const remove = () => propose(proposeStackRemoval(name, overview));
  return [
    expiryLine(name),
    deploymentSection(name, propose),
    canariesSection(props, services),
    servicesTable(services, overview, "This stack has no services."),
    stackRoutes(overview, name),
    volumes.length > 0 && [
      h("h2", null, "Managed volumes"),
      volumes
        .sort(byName)
        .map((volume) => h("a", { class: "chip", href: volumeLink(volume.name) }, volume.name)),
    ],
    stackQuota(name),
    hasRole("deployer") &&
      h(
        "p",
        { class: "controls last" },
        h("button", { class: "bad", onClick: remove }, "Remove stack"),
      ),
  ];
}

function expiryLine(name: string): ComponentChild {
  return loader(`expiry/${name}`, {
    load: () => apiRequest<StackJson[]>("GET", "/shoal/v1/stacks"),
    intervalMs: expiryIntervalMs,
    isQuiet: true,
    render(stacks) {
      const expiresAt = stacks.find(({ Name }) => Name === name)?.ExpiresAt;
      if (expiresAt == null) return null;
      const date = formatTime(Date.parse(expiresAt));
      return h(
        "p",
        { class: "why" },
        `This stack expires at ${date}, and is then removed with its volumes.`,
      );
    },
  });
}

/** The file is loaded only once, so that a reload never discards what the user has typed. */
function fileSection({ name, section, propose }: Props): ComponentChild {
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

function historySection({ name, overview, propose }: Props): ComponentChild {
  const rollBack = (revision: number | null) => propose(proposeStackRollback(name, revision));
  return loader("history", {
    load: () => apiRequest<RevisionJson[]>("GET", `${stackApiPath(name)}/history`),
    dependencies: [overview.services],
    intervalMs: historyIntervalMs,
    render: (revisions) =>
      revisions.length === 0
        ? h("p", { class: "empty" }, [
            "This stack has no history. Deployments from the dashboard and from ",
            h("code", null, "shoal stack deploy"),
            " are recorded.",
          ])
        : [
            hasRole("deployer") &&
              h(
                "p",
                { class: "controls" },
                h("button", { onClick: () => rollBack(null) }, "Restore the last good revision"),
              ),
            historyTable(revisions, hasRole("deployer") ? rollBack : null),
          ],
  });
}
