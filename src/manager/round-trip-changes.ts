/** Recognizes the changes to a node that only record a new round trip. */
import { isDeepEqual } from "../lib/deep-equal.ts";
import type { Node } from "../model/node.ts";
import type { Change } from "../store/types.ts";

/**
 * Returns true if a node's round trip is all that has changed. No controller depends on it, and
 * none may run because of it: a busy leader lengthens the round trips of all nodes, so the work
 * that their reports caused would keep it busy.
 */
export function changesOnlyRoundTrip(change: Change): boolean {
  if (change.table !== "nodes" || change.before === null || change.after === null) return false;
  const { before, after } = change;
  if (isDeepEqual(before.description?.roundTrip, after.description?.roundTrip)) return false;
  return isDeepEqual(withoutRoundTrip(before), withoutRoundTrip(after));
}

function withoutRoundTrip(node: Node): object {
  const description = node.description && { ...node.description, roundTrip: null };
  return { ...node, meta: null, description };
}
