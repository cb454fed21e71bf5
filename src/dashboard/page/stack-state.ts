/** Renders a stack's state with its version and its latest deployment, and the button that aborts it. */
import { type ComponentChild, h } from "preact";
import { formatUser } from "../../features/login/model/identity.ts";
import { describeSnapshots } from "../../features/stacks/model/rollout-text.ts";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import { describeVersion } from "./applications.ts";
import { formatAge, plural } from "./format.ts";
import { hasRole } from "./identity.ts";
import { outcomeSymbol } from "./outcomes.ts";
import type { RouteRow } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { richText } from "./rich-text.ts";
import { judgeStack } from "./stack-health.ts";
import { listLinks, listServices, type StackPageProps } from "./stack-page.ts";
import { phaseList } from "./stack-phases.ts";
import { deploymentLink, proposeStackAbort } from "./stack-proposals.ts";
import { canAbort, classifyOutcome } from "./stack-revisions.ts";
import { factGrid } from "./table.ts";

const listedReasonsMax = 3;
/** The table of domains has all of them. */
const listedUrlsMax = 3;
const label = "State of the stack";

export function statePanel(
  props: StackPageProps,
  revisions: readonly RevisionJson[],
): ComponentChild {
  const { name, overview } = props;
  const { severity, state, reasons } = judgeStack(name, overview, revisions);
  const latest = revisions.at(-1) ?? null;
  const undone = latest?.Rollout?.IsRestoration ? revisions.at(-2) : undefined;
  const routes = Object.values(overview.routes).filter(({ stack }) => stack === name);
  const version = describeVersion({ latest, services: listServices(props), routes });
  const links = listLinks(props, revisions);
  const omitted = reasons.length - listedReasonsMax;
  return h("section", { class: `card stack-state ${severity}`, "aria-label": label }, [
    h("div", { class: "headline" }, [
      h("span", { class: `state ${severity}` }, state),
      h("span", { class: "why" }, countTasks(props)),
      abortButton(props, revisions),
    ]),
    reasons.slice(0, listedReasonsMax).map((reason) => h("p", null, richText(reason, links))),
    omitted > 0 && h("p", { class: "why" }, `Not shown: ${plural(omitted, "more message")}.`),
    warningList(describeSnapshots(undone?.Rollout?.Snapshots ?? [])),
    latest?.Deployment?.Result === null && phaseList(latest),
    factGrid({
      Version: version.name !== "" && [
        h("code", { class: "version" }, version.name),
        ` ${version.subject}`,
        version.revision !== null &&
          latest?.Outcome === "updating" &&
          h("span", { class: "why" }, " (in\u00a0progress)"),
      ],
      Deployment: latest && describe(name, latest),
      Domains: urlList(routes),
    }),
  ]);
}

/** The state in one line, for a page that is about one deployment. */
export function stateLine(
  props: StackPageProps,
  revisions: readonly RevisionJson[],
): ComponentChild {
  const { severity, state } = judgeStack(props.name, props.overview, revisions);
  const latest = revisions.at(-1);
  return h("section", { class: "headline state-line", "aria-label": label }, [
    h("span", { class: "why" }, ["Stack: ", h("span", { class: `state ${severity}` }, state)]),
    latest && h("span", { class: "why" }, ["Latest: ", describe(props.name, latest)]),
    abortButton(props, revisions),
  ]);
}

function abortButton(
  { name, propose }: StackPageProps,
  revisions: readonly RevisionJson[],
): ComponentChild {
  if (!canAbort(revisions) || !hasRole("deployer")) return null;
  return h("button", { class: "bad", onClick: () => propose(proposeStackAbort(name)) }, "Abort");
}

function countTasks(props: StackPageProps): string {
  const verdicts = listServices(props).flatMap(({ id }) => props.overview.health[id] ?? []);
  const sum = (field: "running" | "wanted") =>
    verdicts.reduce((total, health) => total + health[field], 0);
  return sum("wanted") === 0 ? "" : `${sum("running")} of ${plural(sum("wanted"), "task")} running`;
}

function describe(stack: string, revision: RevisionJson): ComponentChild {
  const { Revision, User, Identity, CreatedAt, RollbackTo, Outcome } = revision;
  const author = formatUser(User, Identity);
  return [
    outcomeSymbol(classifyOutcome(Outcome), Outcome),
    h("a", { href: deploymentLink(stack, Revision) }, `Revision ${Revision}`),
    RollbackTo !== null && ` (rollback to revision ${RollbackTo})`,
    `${author && ` by ${author}`}, `,
    h("span", { class: "when" }, `${formatAge(CreatedAt)} ago`),
  ];
}

function urlList(routes: readonly RouteRow[]): ComponentChild {
  const urls = [...new Set(routes.flatMap(({ url }) => url ?? []))].sort();
  const links = urls
    .slice(0, listedUrlsMax)
    .map((href) =>
      h("a", { href, target: "_blank", rel: "noreferrer" }, href.replace(/^https:\/\//, "")),
    );
  const omitted = urls.length - links.length;
  return (
    links.length > 0 &&
    h("span", { class: "addresses" }, [links, omitted > 0 && `and ${omitted} more`])
  );
}
