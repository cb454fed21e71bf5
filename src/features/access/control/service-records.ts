/** Records in a service's row what depends on who wrote it, for decisions that are made later. */

import type { ActionGroup, View } from "../../../store/types.ts";
import type { UserSpec } from "../model/user.ts";
import { recordAuthor } from "./automatic-rollback.ts";
import { recordDelegation } from "./delegation.ts";
import { recordScopedNetworks } from "./names.ts";

/** Returns the group with the records added to its services. `writer` is null for an admin. */
export function withAccessRecords(
  view: View,
  group: ActionGroup,
  writer: UserSpec | null,
): ActionGroup {
  return group.map((action) => {
    if (action.table !== "services" || action.kind !== "put") return action;
    const { row } = action;
    const before = view.table("services").get(row.id);
    return {
      ...action,
      row: {
        ...row,
        ...recordAuthor(before, row, writer),
        ...recordDelegation(view, before, row, writer),
        ...recordScopedNetworks(view, before, row, writer),
      },
    };
  });
}
