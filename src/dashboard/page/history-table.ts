/** The revisions of a stack or a service, newest first. */

import { type ComponentChild, h } from "preact";
import { formatUser } from "../../features/login/model/identity.ts";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import { formatAge, formatDuration, withoutDigest } from "./format.ts";
import { outcomeBadge } from "./outcomes.ts";
import { richText } from "./rich-text.ts";
import { getDuration, getOwnMessage } from "./stack-revisions.ts";
import { table } from "./table.ts";

/** `rollBack` is null if earlier revisions cannot be restored from this table. */
export function historyTable(
  revisions: readonly RevisionJson[],
  rollBack: ((revision: number) => void) | null,
  getLink?: (revision: number) => string,
): ComponentChild {
  const rows = revisions.toReversed().map((revision, index) => {
    const { Revision, CreatedAt, User, Outcome, Details } = revision;
    const seconds = getDuration(revision);
    return {
      key: String(Revision),
      cells: [
        getLink
          ? h("a", { href: getLink(Revision) }, `Revision ${Revision}`)
          : `Revision ${Revision}`,
        [outcomeBadge(Outcome), Details !== "" && h("p", { class: "why" }, richText(Details))],
        describeContent(revision),
        formatUser(User, revision.Identity),
        [
          h("span", { class: "when", title: CreatedAt }, `${formatAge(CreatedAt)} ago`),
          seconds !== null && h("p", { class: "when why" }, `took ${formatDuration(seconds)}`),
        ],
        rollBack !== null &&
          index > 0 &&
          !revision.IsSummary &&
          !revision.HasNoImages &&
          h("button", { onClick: () => rollBack(Revision) }, `Roll back to ${Revision}`),
      ],
    };
  });
  return table(["Revision", "Outcome", "Version", "User", "Created", ""], rows);
}

/** The images stand for the version of a revision without a commit. */
function describeContent(revision: RevisionJson): ComponentChild {
  const { Commit, RollbackTo, Services } = revision;
  const images = new Set(Services.map(({ Image }) => withoutDigest(Image)));
  const notes = [
    RollbackTo !== null && `Rollback to revision ${RollbackTo}`,
    getOwnMessage(revision),
  ];
  return [
    Commit === undefined
      ? h("code", null, [...images].join(", "))
      : [h("code", { class: "version" }, Commit.ID), ` ${Commit.Subject}`],
    h("p", { class: "why" }, notes.filter(Boolean).join(": ")),
  ];
}
