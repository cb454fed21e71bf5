/** Keeps the list of alerts current, and renders alerts for the first page and the alerts page. */
import { type ComponentChild, h } from "preact";
import type { AlertJson, AlertList } from "../../features/alerts/model/status.ts";
import { apiRequest } from "./engine.ts";
import { errorText, formatAge, plural } from "./format.ts";
import { linkWithQuery } from "./forms.ts";
import { explainedServicesMax, placementReasons } from "./health.ts";
import { hasRole } from "./identity.ts";
import { onReload } from "./loader.ts";
import type { Overview } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { volumeLink } from "./volume-proposals.ts";

export const alertsPath = "/shoal/v1/alerts";
export const alertIntervalMs = 3_000;
const panelRowsMax = 20;
/** The logs of an alert begin and end this long before and after its start. */
const logsBeforeMs = 10 * 60_000;
const logsAfterMs = 2 * 60_000;

/** The open alerts as last read. `error` is empty unless they may be outdated. */
export interface OpenAlerts extends AlertList {
  readonly error: string;
}
export const noAlerts: OpenAlerts = { Alerts: [], Warnings: [], error: "" };

/** Reads the open alerts for as long as `isSignedIn` returns true. */
export async function watchAlerts(
  isSignedIn: () => boolean,
  onChange: (alerts: OpenAlerts) => void,
): Promise<void> {
  let current = noAlerts;
  let wake = () => {};
  onReload(() => wake());
  while (isSignedIn()) {
    const next = await apiRequest<AlertList>("GET", alertsPath).then(
      (list) => ({ ...list, error: "" }),
      (error: unknown) => ({ ...current, error: errorText(error) }),
    );
    if (JSON.stringify(next) !== JSON.stringify(current)) onChange(next);
    current = next;
    await new Promise<void>((resolve) => {
      wake = resolve;
      setTimeout(resolve, alertIntervalMs);
    });
  }
}

/** Returns the alerts that ask for attention, the critical and then the newest ones first. */
export function listFiring(alerts: readonly AlertJson[]): readonly AlertJson[] {
  return sortAlerts(
    alerts.filter(({ State, SilencedUntil }) => State === "firing" && SilencedUntil === ""),
  );
}

export function sortAlerts(alerts: readonly AlertJson[]): readonly AlertJson[] {
  const rank = ({ Severity }: AlertJson) => Number(Severity === "critical");
  return alerts.toSorted(
    (a, b) => rank(b) - rank(a) || Date.parse(b.StartedAt) - Date.parse(a.StartedAt),
  );
}

export function getAlertColor({ State, Severity }: AlertJson): string {
  if (State !== "firing") return "ok";
  return Severity === "critical" ? "problem" : "notice";
}

export function alertBadge(alert: AlertJson): ComponentChild {
  const text = alert.State === "firing" ? alert.Severity : alert.State;
  return h("span", { class: `state ${getAlertColor(alert)}` }, text);
}

/** Renders the number for the navigation. */
export function alertCount({ Alerts }: OpenAlerts): ComponentChild {
  const firing = listFiring(Alerts);
  const [worst] = firing;
  return worst && [" ", h("span", { class: `state ${getAlertColor(worst)}` }, firing.length)];
}

/** Renders the subject's name, as a link if the subject still exists. */
export function subjectLink({ Subject }: AlertJson, overview: Overview): ComponentChild {
  const { Kind, ID, Name } = Subject;
  const href = {
    swarm: "#/nodes",
    host: "#/routes",
    stack: `#/stacks/${encodeURIComponent(Name)}`,
    receiver: "#/alerts/receivers",
    node: Object.hasOwn(overview.nodes, ID) && `#/nodes/${ID}`,
    service: Object.hasOwn(overview.services, ID) && `#/services/${ID}`,
    volume: Object.values(overview.volumes).some(({ name }) => name === Name) && volumeLink(Name),
  }[Kind];
  return href ? h("a", { href }, Name || Kind) : h("span", null, Name || Kind);
}

export function alertLogsLink({ Subject, StartedAt }: AlertJson): ComponentChild {
  if (Subject.Kind !== "service" || !hasRole("operator")) return null;
  const at = (offsetMs: number) => new Date(Date.parse(StartedAt) + offsetMs).toISOString();
  const search = { service: Subject.Name, since: at(-logsBeforeMs), until: at(logsAfterMs) };
  return h("a", { href: linkWithQuery("#/logs", search) }, "Logs at its start");
}

/** Lists the firing alerts on the first page. */
export function alertsPanel(
  { Alerts, Warnings, error }: OpenAlerts,
  overview: Overview,
): ComponentChild {
  const firing = listFiring(Alerts);
  const warnings = [...Warnings, ...(error === "" ? [] : [`The alerts cannot be read: ${error}`])];
  if (firing.length + warnings.length === 0) return null;
  const items = firing.slice(0, panelRowsMax).map((alert, index) => {
    const health = overview.health[alert.Subject.ID];
    return h("li", { key: alert.ID }, [
      subjectLink(alert, overview),
      alertBadge(alert),
      h("span", null, alert.Summary),
      h("span", { class: "why" }, `for ${formatAge(alert.StartedAt)}`),
      alertLogsLink(alert),
      alert.Cause !== "" && h("code", { class: "why" }, alert.Cause),
      health && index < explainedServicesMax && placementReasons(health),
    ]);
  });
  const color = firing[0] === undefined ? "notice" : getAlertColor(firing[0]);
  return h("section", { class: `verdict attention alerts ${color}`, key: "alerts" }, [
    h(
      "h2",
      null,
      h(
        "a",
        { href: "#/alerts" },
        firing.length === 0 ? "Alerts" : plural(firing.length, "open alert"),
      ),
    ),
    h("ul", null, items),
    warningList(warnings),
  ]);
}
