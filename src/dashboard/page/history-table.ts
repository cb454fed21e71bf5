/** The revisions of a stack or a service, newest first. */

import { type ComponentChild, h } from "preact";
import { formatUser } from "../../features/login/model/identity.ts";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import { formatAge, withoutDigest } from "./format.ts";
import { table } from "./table.ts";

/** `rollBack` is null if earlier revisions cannot be restored from this table. */
export function historyTable(
  revisions: readonly RevisionJson[],
  rollBack: ((revision: number) => void) | null,
  getLink?: (revision: number) => string,
): ComponentChild {
  const rows = revisions.toReversed().map((revision, index) => {
    const { Revision, CreatedAt, User, Message, Outcome, Details, RollbackTo, Services } = revision;
    const notes = [RollbackTo === null ? "" : `Rollback to revision ${RollbackTo}`, Message];
    const images = new Set(Services.map(({ Image }) => withoutDigest(Image)));
    return {
      key: String(Revision),
      cells: [
        getLink
          ? h("a", { href: getLink(Revision) }, `Revision ${Revision}`)
          : `Revision ${Revision}`,
        h("span", { class: "when", title: CreatedAt }, `${formatAge(CreatedAt)} ago`),
        formatUser(User, revision.Identity),
        Details ? `${Outcome} (${Details})` : Outcome,
        notes.filter((note) => note !== "").join(": "),
        h("code", null, [...images].join(", ")),
        rollBack !== null &&
          index > 0 &&
          h("button", { onClick: () => rollBack(Revision) }, `Roll back to ${Revision}`),
      ],
    };
  });
  return table(["Revision", "Created", "User", "Outcome", "Message", "Images", ""], rows);
}
