/** Renders the manager's verdict on a service. */
import { type ComponentChild, h } from "preact";
import { compareNames, plural } from "./format.ts";
import type { HealthRow, Overview, ServiceRow } from "./overview.ts";

/** The maximum number of services that the first page lists as needing attention. */
const attentionRowsMax = 20;

export function formatState({ state }: HealthRow): string {
  return state.replaceAll("-", " ");
}

export function healthBadge(health: HealthRow | undefined): ComponentChild {
  return health && h("span", { class: `state ${health.severity}` }, formatState(health));
}

/** Returns the running and wanted tasks, such as `2/3`. A job between its runs has no count. */
export function formatTaskCount(service: ServiceRow, health: HealthRow | undefined): string {
  if (health === undefined || (service.mode.endsWith("-job") && health.wanted === 0)) return "";
  return `${health.running}/${health.wanted}`;
}

/** Renders the state, with its summary unless that would only repeat the task count. */
export function healthCell(health: HealthRow | undefined): ComponentChild {
  if (health === undefined) return null;
  const hasDetails = health.state !== "healthy" || health.error !== null;
  return [healthBadge(health), hasDetails && h("span", { class: "why" }, ` ${health.summary}`)];
}

/** Renders the verdict with the last error and the next step. */
export function verdictPanel(health: HealthRow | undefined): ComponentChild {
  if (health === undefined) return null;
  const { severity, summary, error, advice } = health;
  return h("section", { class: `verdict ${severity}`, "aria-label": "Status" }, [
    h("p", null, [healthBadge(health), " ", summary]),
    error !== null && h("p", null, [h("b", null, "Last error: "), h("code", null, error)]),
    advice !== null && h("p", null, [h("b", null, "Next step: "), advice]),
  ]);
}

/** Lists the services that will not recover or continue without an operator. */
export function attentionPanel({ services, health }: Overview): ComponentChild {
  const rows = Object.values(health)
    .filter(({ severity, state }) => severity === "problem" || state === "held")
    .map((verdict) => ({ verdict, name: services[verdict.id]?.name ?? verdict.id }))
    .sort((a, b) => compareNames(a.name, b.name));
  if (rows.length === 0) return null;
  const severity = rows.some(({ verdict }) => verdict.severity === "problem")
    ? "problem"
    : "notice";
  const items = rows
    .slice(0, attentionRowsMax)
    .map(({ verdict, name }) =>
      h("li", { key: verdict.id }, [
        h("a", { href: `#/services/${verdict.id}` }, name),
        healthBadge(verdict),
        h("span", null, verdict.summary),
        verdict.error !== null && h("code", { class: "why" }, verdict.error),
      ]),
    );
  return h("section", { class: `verdict attention ${severity}`, key: "attention" }, [
    h(
      "h2",
      null,
      `${plural(rows.length, "service")} ${rows.length === 1 ? "needs" : "need"} attention`,
    ),
    h("ul", null, items),
    rows.length > items.length && h("a", { href: "#/services" }, "Show all services"),
  ]);
}
