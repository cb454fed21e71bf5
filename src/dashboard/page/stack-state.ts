/** Renders a stack's state with its latest deployment, and the button that aborts it. */
import { type ComponentChild, h } from "preact";
import { formatUser } from "../../features/login/model/identity.ts";
import { describeSnapshots } from "../../features/stacks/model/rollout-text.ts";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import { formatAge, plural } from "./format.ts";
import { hasRole } from "./identity.ts";
import { warningList } from "./plan-view.ts";
import { judgeStack } from "./stack-health.ts";
import type { StackPageProps } from "./stack-page.ts";
import { deploymentLink, proposeStackAbort } from "./stack-proposals.ts";
import { canAbort } from "./stack-revisions.ts";

const listedReasonsMax = 5;

export function statePanel(
  { name, query, overview, propose }: StackPageProps,
  revisions: readonly RevisionJson[],
): ComponentChild {
  const { severity, state, reasons } = judgeStack(name, overview, revisions);
  const latest = revisions.at(-1);
  const undone = latest?.Rollout?.IsRestoration ? revisions.at(-2) : undefined;
  const omitted = reasons.length - listedReasonsMax;
  const abort = () => propose(proposeStackAbort(name));
  return h("section", { class: `verdict ${severity}`, "aria-label": "State of the stack" }, [
    h("p", null, [
      h("span", { class: `state ${severity}` }, state),
      latest && describe(name, latest),
    ]),
    reasons.slice(0, listedReasonsMax).map((reason) => h("p", null, reason)),
    omitted > 0 && h("p", { class: "why" }, `Not shown: ${plural(omitted, "more message")}.`),
    undone &&
      query.get("revision") !== String(undone.Revision) &&
      h(
        "p",
        null,
        h("a", { href: deploymentLink(name, undone.Revision) }, "Open the failed deployment"),
      ),
    warningList(describeSnapshots(undone?.Rollout?.Snapshots ?? [])),
    canAbort(revisions) &&
      hasRole("deployer") &&
      h("p", null, h("button", { class: "bad", onClick: abort }, "Abort")),
  ]);
}

function describe(stack: string, revision: RevisionJson): ComponentChild {
  const { Revision, User, Identity, CreatedAt, RollbackTo, Message } = revision;
  const author = formatUser(User, Identity);
  return [
    " ",
    h("a", { href: deploymentLink(stack, Revision) }, `Revision ${Revision}`),
    RollbackTo !== null && ` (rollback to revision ${RollbackTo})`,
    `${author && ` by ${author}`}, ${formatAge(CreatedAt)} ago${Message && `: ${Message}`}`,
  ];
}
