/** Describes what the removal of a stack has not deleted, and how to delete it. */

import { nodeName } from "../../../manager/common/lookup.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import type { View } from "../../../store/types.ts";
import { findListedCopies } from "../../volumes/control/node-lists.ts";
import type { Outcome, StackLifetime } from "../model/lifetime.ts";
import { isAtWork, listOwnedVolumes } from "./lookup.ts";

/** The number of warnings of each kind, and of the names in one. */
const shownMax = 10;

/** Returns the objects that an expired stack has left, and that nobody has removed since. */
export function listLeftovers(view: View, { stack, removal }: StackLifetime): readonly Outcome[] {
  // The response to a request has reported them, and a new stack of the name has taken them over.
  if (removal?.userName !== null || view.table("services").count("stack", stack) > 0) return [];
  return removal.outcomes.filter((outcome) => outcome.isLeftOver && exists(view, outcome));
}

/** Describes the volumes that are left of a stack whose services were removed earlier. */
export function describeEarlierVolumes(view: View, stack: string): readonly Outcome[] {
  return listOwnedVolumes(view, stack)
    .flatMap((name) => locate(view, stack, { kind: "volume", name }))
    .map((outcome) => ({
      ...outcome,
      reason: `it may have the data of an earlier stack; to delete it, run "${toCommand(outcome)}"`,
    }));
}

export function warnAboutRemovals(view: View): readonly string[] {
  const rows = [...view.table("stackLifetimes").all()].filter(({ state }) => state === "removed");
  const leftovers = rows.flatMap((row) =>
    listLeftovers(view, row)
      .flatMap((outcome) => locate(view, row.stack, outcome))
      .map(
        ({ kind, name, node, reason }) =>
          `WARNING: stack ${row.stack} has expired, but its ${kind} ${name}${node === undefined ? "" : ` on ${node}`} was kept, because ${reason}; when it is unused, run "${toCommand({ kind, name, node })}"`,
      ),
  );
  const absent = [...new Set(rows.flatMap(({ nodeIds }) => nodeIds))]
    .filter((id) => !isAtWork(view, id))
    .map((id) => nodeName(view, id));
  const waiting = `WARNING: these nodes delete the volumes and images of removed stacks when they are ready and run this release: ${absent.slice(0, shownMax).join(", ")}`;
  return [...leftovers.slice(0, shownMax), ...(absent.length > 0 ? [waiting] : [])];
}

/** Several nodes can have an ordinary volume of one name, and each needs its own command. */
function locate(view: View, stack: string, outcome: Outcome): readonly Outcome[] {
  const { kind, name, node } = outcome;
  if (kind !== "volume" || node !== undefined || findVolume(view, name)) return [outcome];
  return findListedCopies(view, name)
    .filter((copy) => copy.stack === stack)
    .map(({ nodeId }) => ({ ...outcome, node: nodeName(view, nodeId) }));
}

function toCommand({ kind, name, node }: Outcome): string {
  if (kind !== "volume") return `shoal ${kind} rm ${name}`;
  return `shoal volume rm --force ${node === undefined ? "" : `--node ${node} `}${name}`;
}

function exists(view: View, { kind, name }: Outcome): boolean {
  if (kind === "service" || kind === "image") return false;
  if (kind !== "volume") return view.table(`${kind}s`).count("name", name.toLowerCase()) > 0;
  return findVolume(view, name) !== undefined || findListedCopies(view, name).length > 0;
}
