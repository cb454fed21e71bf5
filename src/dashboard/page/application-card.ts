/** A stack on the first page: a card for a permanent stack, and a table row for a preview. */
import { type ComponentChild, h } from "preact";
import { formatUser } from "../../features/login/model/identity.ts";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import { formatCount, type Traffic, trafficSummary } from "./application-traffic.ts";
import { type Application, describeBackup, describeVersion } from "./applications.ts";
import { formatAge, formatTime, formatTimeLeft } from "./format.ts";
import { formatState, formatTaskCount } from "./health.ts";
import { portLinks } from "./lists.ts";
import { outcomeSymbol } from "./outcomes.ts";
import type { Overview } from "./overview.ts";
import { richText } from "./rich-text.ts";
import { judgeStack, type StackHealth } from "./stack-health.ts";
import { stackLink } from "./stack-proposals.ts";
import { classifyOutcome } from "./stack-revisions.ts";
import { factList, type SearchableRow } from "./table.ts";

const addressesShownMax = 3;
const servicesShownMax = 8;

export function applicationCard(
  application: Application,
  overview: Overview,
  traffic: Traffic,
): ComponentChild {
  const { name, latest, routes } = application;
  const { state, severity, reasons } = judge(application, overview);
  const version = describeVersion(application);
  const backup = describeBackup(application, Date.now());
  const subject = latest?.Commit?.Subject ?? latest?.Message ?? "";
  return h("section", { key: name, class: `application ${severity}` }, [
    h("div", { class: "title" }, [
      h("h2", null, h("a", { href: stackLink(name) }, name)),
      h("span", { class: `state ${severity}` }, state),
    ]),
    h("div", null, [
      h("p", { class: "addresses" }, addressLinks(application, addressesShownMax)),
      reasons.length > 0 &&
        h("p", { class: "warning", title: reasons.join("\n") }, richText(reasons[0] ?? "")),
    ]),
    trafficSummary(traffic, name, routes.length > 0),
    factList({
      Version: [
        h("code", null, version.name),
        version.revision !== null &&
          h(
            "span",
            { class: "why" },
            ` revision ${version.revision}${latest?.Outcome === "updating" ? ", in progress" : ""}`,
          ),
      ],
      "Last deployment": [
        describeDeployment(latest),
        subject !== "" && h("p", { class: "why subject", title: subject }, subject),
      ],
      "Last backup": h("span", { class: backup.isProblem ? "short" : "" }, backup.text),
    }),
    h("footer", null, serviceChips(application, overview)),
  ]);
}

export const previewHeaders: readonly string[] = [
  "Name",
  "State",
  "URL",
  "Version",
  "Last deployment",
  "Requests",
  "Errors",
  "Expires",
];

export function previewRow(
  application: Application,
  overview: Overview,
  traffic: Traffic,
): SearchableRow {
  const { name, latest, expiresAt } = application;
  const { state, severity, reasons } = judge(application, overview);
  const total = traffic.byStack?.get(name)?.Total;
  return {
    key: name,
    keywords: listKeywords(application),
    facets: { State: state },
    cells: [
      h("a", { href: stackLink(name) }, name),
      h("span", { class: `state ${severity}`, title: reasons[0] }, state),
      addressLinks(application, 1),
      h("code", null, describeVersion(application).name),
      describeDeployment(latest),
      ...[total?.Requests, total?.Errors].map((count) => count != null && formatCount(count)),
      expiresAt !== null && [
        h("span", { class: "when" }, formatTimeLeft(expiresAt)),
        " ",
        h("span", { class: "when why" }, formatTime(Date.parse(expiresAt))),
      ],
    ],
  };
}

export function listKeywords({ name, latest, services, routes }: Application): readonly string[] {
  const deployment =
    latest === null
      ? []
      : [latest.Message, latest.Commit?.ID ?? "", formatUser(latest.User, latest.Identity)];
  return [name, ...deployment, ...[...services, ...routes].map((row) => row.name)];
}

/** Passes only the stack's own rows, so that the page's work does not grow with the square of the stacks. */
function judge({ name, services, routes, latest }: Application, { health }: Overview): StackHealth {
  const byId = <Row extends { id: string }>(rows: Row[]) =>
    Object.fromEntries(rows.map((row) => [row.id, row]));
  return judgeStack(
    name,
    { services: byId(services), routes: byId(routes), health },
    latest === null ? [] : [latest],
  );
}

/** `docker stack deploy` records no revision. */
function describeDeployment(latest: RevisionJson | null): ComponentChild {
  if (latest === null) return "not recorded";
  const { CreatedAt, User, Identity, Outcome, RollbackTo, Revision } = latest;
  const text = [
    `${formatAge(CreatedAt)} ago by ${formatUser(User, Identity)}`,
    ...(RollbackTo === null ? [] : [`rollback to revision ${RollbackTo}`]),
    ...(Outcome === "deployed" ? [] : [`revision ${Revision} ${Outcome}`]),
  ].join(", ");
  return [outcomeSymbol(classifyOutcome(Outcome)), text];
}

function addressLinks({ name: stack, routes, services }: Application, max: number): ComponentChild {
  const links = [
    ...routes.map(({ name, url }) =>
      url === null
        ? h("span", null, name)
        : h("a", { href: url, target: "_blank", rel: "noreferrer" }, name),
    ),
    ...services.flatMap(portLinks),
  ];
  return links.length === 0
    ? h("span", { class: "why" }, "No public address")
    : truncate(links, max, stack);
}

function serviceChips({ name: stack, services }: Application, overview: Overview): ComponentChild {
  const chips = services.map((service) => {
    const { id, name } = service;
    const health = overview.health[id];
    const status =
      health?.state === "healthy"
        ? formatTaskCount(service, health)
        : health && formatState(health);
    return h("a", { key: id, class: "chip", href: `#/services/${id}`, title: health?.summary }, [
      name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name,
      h("span", { class: health?.severity === "problem" ? "short" : "why" }, [" ", status]),
    ]);
  });
  return truncate(chips, servicesShownMax, stack);
}

/** Replaces the items after the first `max` with a link to the stack's page. */
function truncate(items: readonly ComponentChild[], max: number, stack: string): ComponentChild {
  return [
    items.slice(0, max),
    items.length > max && [
      " ",
      h("a", { class: "chip", href: stackLink(stack) }, `${items.length - max} more`),
    ],
  ];
}
