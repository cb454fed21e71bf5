/** Renders the manager's verdict on a service. */
import { type ComponentChild, h } from "preact";
import { apiRequest, type ExplanationJson } from "./engine.ts";
import { compareNames, plural } from "./format.ts";
import { loader } from "./loader.ts";
import type { HealthRow, Overview, ServiceRow } from "./overview.ts";
import { richText } from "./rich-text.ts";

/** The maximum number of services that the first page lists as needing attention. */
const attentionRowsMax = 20;
/** The number of services on the first page for which the scheduler's reasons are requested. */
export const explainedServicesMax = 5;
const placementReasonsMax = 3;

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

/** Returns false if the summary would only repeat the task count. */
export function hasDetails({ state, error }: HealthRow): boolean {
  return state !== "healthy" || error !== null;
}

export function healthCell(health: HealthRow | undefined): ComponentChild {
  if (health === undefined) return null;
  const details =
    hasDetails(health) && h("span", { class: "why" }, [" ", richText(health.summary)]);
  return [healthBadge(health), details];
}

/** Names what keeps each node from running a task that cannot be placed, such as a constraint. */
export function placementReasons({ id, error, isUnplaceable }: HealthRow): ComponentChild {
  if (isUnplaceable !== true) return null;
  return loader("placement", {
    load: () => apiRequest<{ Tasks: ExplanationJson[] }>("GET", `/shoal/v1/services/${id}/explain`),
    dependencies: [error],
    isQuiet: true,
    render({ Tasks }) {
      const nodes =
        Tasks.find(({ State, NodeName }) => State === "pending" && NodeName === null)?.Nodes ?? [];
      // What follows the colon is specific to one node.
      const byCause = new Map<string, (typeof nodes)[number][]>();
      for (const node of nodes.filter(({ Fits }) => !Fits)) {
        const [cause = ""] = node.Reason.split(": ");
        byCause.set(cause, [...(byCause.get(cause) ?? []), node]);
      }
      return [...byCause]
        .slice(0, placementReasonsMax)
        .map(([cause, [first, ...others]]) =>
          h(
            "p",
            { class: "reason" },
            others.length === 0
              ? `On ${first?.NodeName}: ${first?.Reason}`
              : `On ${plural(others.length + 1, "node")}: ${cause}`,
          ),
        );
    },
  });
}

export function needsAttention(health: HealthRow | undefined): boolean {
  return health?.severity === "problem" || health?.state === "held";
}

/** Lists the services that will not recover or continue without an operator, except the IDs in `omitted`. */
export function attentionPanel(
  { services, health }: Overview,
  omitted: ReadonlySet<string>,
): ComponentChild {
  const rows = Object.values(health)
    .filter((verdict) => needsAttention(verdict) && !omitted.has(verdict.id))
    .map((verdict) => ({ verdict, name: services[verdict.id]?.name ?? verdict.id }))
    .sort((a, b) => compareNames(a.name, b.name));
  if (rows.length === 0) return null;
  const severity = rows.some(({ verdict }) => verdict.severity === "problem")
    ? "problem"
    : "notice";
  const items = rows
    .slice(0, attentionRowsMax)
    .map(({ verdict, name }, index) =>
      h("li", { key: verdict.id }, [
        h("a", { href: `#/services/${verdict.id}` }, name),
        healthBadge(verdict),
        h("span", null, richText(verdict.summary)),
        verdict.error !== null && h("code", { class: "why" }, verdict.error),
        index < explainedServicesMax && placementReasons(verdict),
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
