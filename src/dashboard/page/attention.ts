/** The panels with the open alerts, and with the nodes, services and routes that need attention. */
import { type ComponentChild, h } from "preact";
import type { AlertJson } from "../../features/alerts/model/status.ts";
import { alertsPanel, listFiring, type OpenAlerts } from "./alerts.ts";
import { plural } from "./format.ts";
import { attentionPanel } from "./health.ts";
import { conditionsPanel } from "./node-conditions.ts";
import type { Overview } from "./overview.ts";
import { routesPanel } from "./routes-view.ts";

/** The stacks in `previews` get only a count of their alerts, so that they cannot fill the panels. */
export function attentionPanels(
  overview: Overview,
  alerts: OpenAlerts,
  previews: ReadonlySet<string> = new Set(),
): ComponentChild {
  const isOfPreview = ({ Subject }: AlertJson) => previews.has(Subject.Stack);
  const firing = listFiring(alerts.Alerts);
  const previewAlertCount = firing.filter(isOfPreview).length;
  const omitted = new Set([
    ...firing.map(({ Subject }) => Subject.ID),
    ...Object.values(overview.services).flatMap(({ id, stack }) => (previews.has(stack) ? id : [])),
  ]);
  return [
    alertsPanel({ ...alerts, Alerts: firing.filter((alert) => !isOfPreview(alert)) }, overview),
    conditionsPanel(Object.values(overview.nodes)),
    attentionPanel(overview, omitted),
    routesPanel(overview, previews),
    previewAlertCount > 0 &&
      h(
        "p",
        { class: "verdict notice" },
        h("a", { href: "#/alerts" }, `${plural(previewAlertCount, "open alert")} in previews`),
      ),
  ];
}
