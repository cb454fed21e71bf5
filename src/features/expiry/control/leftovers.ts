/** Warns about what the removal of a stack has not deleted. */

import { nodeName } from "../../../manager/common/lookup.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import type { View } from "../../../store/types.ts";
import { findListedCopies } from "../../volumes/control/node-lists.ts";
import type { Outcome, StackLifetime } from "../model/lifetime.ts";
import { isAtWork } from "./lookup.ts";

/** The number of warnings of each kind, and of the names in one. */
const shownMax = 10;

/** Returns the objects that an expired stack has left, and that nobody has removed since. */
export function listLeftovers(view: View, { stack, removal }: StackLifetime): readonly Outcome[] {
  // The response to a request has reported them, and a new stack of the name has taken them over.
  if (removal?.userName !== null || view.table("services").count("stack", stack) > 0) return [];
  return removal.outcomes.filter((outcome) => outcome.isLeftOver && exists(view, outcome));
}

export function warnAboutRemovals(view: View): readonly string[] {
  const rows = [...view.table("stackLifetimes").all()].filter(({ state }) => state === "removed");
  const leftovers = rows.flatMap((row) =>
    listLeftovers(view, row).map(
      ({ kind, name, node, reason }) =>
        `WARNING: stack ${row.stack} has expired, but its ${kind} ${name}${node === undefined ? "" : ` on ${node}`} was kept, because ${reason}; when it is unused, run "shoal ${kind} rm ${name}"`,
    ),
  );
  const absent = [...new Set(rows.flatMap(({ nodeIds }) => nodeIds))]
    .filter((id) => !isAtWork(view, id))
    .map((id) => nodeName(view, id));
  const waiting = `WARNING: these nodes delete the volumes and images of removed stacks when they are ready and run this release: ${absent.slice(0, shownMax).join(", ")}`;
  return [...leftovers.slice(0, shownMax), ...(absent.length > 0 ? [waiting] : [])];
}

function exists(view: View, { kind, name }: Outcome): boolean {
  if (kind === "service" || kind === "image") return false;
  if (kind !== "volume") return view.table(`${kind}s`).count("name", name.toLowerCase()) > 0;
  return findVolume(view, name) !== undefined || findListedCopies(view, name).length > 0;
}
