/** The service page, which shows the verdict, the controls and one section with details. */
import { type ComponentChild, h } from "preact";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import { emptyState } from "./empty-state.ts";
import { apiRequest } from "./engine.ts";
import { historyTable } from "./history-table.ts";
import { hasRole } from "./identity.ts";
import { portLinks } from "./lists.ts";
import { loader } from "./loader.ts";
import { LogView } from "./log-view.ts";
import { serviceRoutes } from "./routes-view.ts";
import { rolloutControls, serviceControls } from "./service-controls.ts";
import type { ServicePageProps } from "./service-page.ts";
import { settingsSection } from "./service-settings.ts";
import { tasksSection } from "./service-tasks.ts";
import { shellSection } from "./shell-view.ts";
import { stackLink } from "./stack-proposals.ts";
import { sectionTabs } from "./tabs.ts";
import { usageSection } from "./usage-view.ts";
import { verdictPanel } from "./verdict-panel.ts";

export function ServiceView(props: ServicePageProps): ComponentChild {
  const { service, overview, section } = props;
  const isOperator = hasRole("operator");
  const labels = ["Tasks", ...(isOperator ? ["Logs"] : []), "Usage", "Settings", "History"];
  return h("article", { class: "service" }, [
    h("h1", null, service.name),
    h("p", { class: "facts" }, [
      service.stack !== "" && h("a", { href: stackLink(service.stack) }, `stack ${service.stack}`),
      h("span", null, service.mode),
      h("code", null, service.image),
      portLinks(service),
    ]),
    verdictPanel(service, overview, props.propose, { showsOutput: section === "" }),
    rolloutControls(props),
    section === "" && serviceRoutes(overview, service.id),
    sectionTabs(`#/services/${service.id}`, labels, section),
    isOperator && section === "" && serviceControls(props),
    renderSection(props),
  ]);
}

function renderSection(props: ServicePageProps): ComponentChild {
  const { service } = props;
  switch (props.section) {
    case "logs":
      return h(LogView, props);
    case "usage":
      return usageSection(props);
    case "settings":
      return settingsSection(props);
    case "shell":
      return shellSection(props);
    case "history":
      return loader("history", {
        load: () => apiRequest<RevisionJson[]>("GET", `/shoal/v1/services/${service.id}/history`),
        dependencies: [service],
        render: (revisions) =>
          revisions.length === 0
            ? emptyState("This service has no recorded revisions. `shoal service update` adds one.")
            : historyTable(revisions, null),
      });
    default:
      return tasksSection(props);
  }
}
