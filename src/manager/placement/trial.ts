/** Predicts where the tasks of a new service would be placed, from a rehearsal. */

import type { UserSpec } from "../../features/access/model/user.ts";
import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { assignedNodeId, describeEvictions, findSuccessors } from "../rehearsal/outcomes.ts";
import { rehearse, type Write } from "../rehearsal/rehearse.ts";
import { describeShortening } from "../rehearsal/shorten.ts";

export interface PlacementPrediction {
  /** The number of tasks on each node, by node ID. */
  readonly placed: ReadonlyMap<string, number>;
  /** The number of tasks that would stay pending, by reason. */
  readonly waiting: ReadonlyMap<string, number>;
  readonly warnings: readonly string[];
}

/**
 * `create` runs on the rehearsal's rows, whose networks the controllers may already have changed. A
 * scheduled job is predicted as if its first run started now. The warnings for a `user` name no task
 * of another stack.
 */
export function* predictPlacement(
  view: View,
  create: (rows: View) => { readonly id: string; readonly group: ActionGroup },
  random: Random,
  now: InstantMs,
  user: UserSpec | null = null,
): Steps<PlacementPrediction> {
  let id = "";
  const insert: Write = (rows) => {
    const creation = create(rows);
    id = creation.id;
    return creation.group;
  };
  const startFirstRun: Write = (rows) => {
    const service = rows.table("services").get(id);
    if (service?.job?.startedAt !== null) return [];
    return [updateRow("services", service, { job: { ...service.job, startedAt: now } })];
  };
  const rehearsal = yield* rehearse(view, [insert, startFirstRun], { now, random });
  const placed = new Map<string, number>();
  const waiting = new Map<string, number>();
  yield* eachInSteps((yield* findSuccessors(rehearsal)).values(), (task) => {
    if (task.serviceId !== id) return;
    const nodeId = assignedNodeId(task);
    const counts = nodeId === null ? waiting : placed;
    const key = nodeId ?? task.status.error ?? task.status.message;
    counts.set(key, (counts.get(key) ?? 0) + 1);
  });
  const service = rehearsal.view.table("services").get(id);
  const isShortened = service?.job !== undefined && rehearsal.shortened.has(id);
  const warnings = [
    ...(yield* describeEvictions(view, rehearsal, user)),
    ...(isShortened ? [describeShortening(service.spec)] : []),
  ];
  return { placed, waiting, warnings };
}
