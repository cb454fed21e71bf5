/** Fences a node: an operator declares that it is off, so its exclusive tasks may be replaced. */

import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Task } from "../../model/task.ts";
import { checkRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { markStopped, mayBeRunning } from "../common/exclusive.ts";
import { lookUp } from "../common/lookup.ts";
import { needsFencing } from "../common/writers.ts";

/**
 * Returns the node's exclusive tasks and the actions that mark them as stopped. Throws if the node
 * is ready, because its heartbeats show that it is not off.
 */
export function fenceNode(
  view: View,
  reference: string,
  now: InstantMs,
): { readonly tasks: readonly Task[]; readonly group: ActionGroup } {
  const node = lookUp(view, "nodes", reference);
  const name = node.description?.hostname ?? node.id;
  if (node.state === "ready") {
    throw failure(
      "conflict",
      `cannot fence node ${name}: it is ready, so its tasks may be running; power it off and wait until it is down, or drain it`,
    );
  }
  const tasks = [...view.table("tasks").by("node", node.id)].filter(
    (task) => mayBeRunning(task) && needsFencing(task, view),
  );
  const stops = tasks.map((task) => markStopped(task, `node ${name} was fenced`, now));
  return { tasks, group: [checkRow("nodes", node), ...stops] };
}
