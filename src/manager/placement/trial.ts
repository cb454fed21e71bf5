/**
 * A dry run that predicts where a new service's tasks would be placed, without writing anything.
 */

import { assert } from "../../lib/assert.ts";
import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { mapInSteps, type Steps } from "../../lib/steps.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { scheduleInSteps } from "../../scheduler/place.ts";
import type { View } from "../../store/types.ts";
import { createService } from "../control/services.ts";
import { isEligibleForGlobalTask } from "../orchestrator/global.ts";
import { createTask } from "../orchestrator/rows.ts";
import { nodeViewsInSteps } from "./node-views.ts";

export interface PlacementPrediction {
  /** The number of tasks on each node, by node ID. */
  readonly placed: ReadonlyMap<string, number>;
  /** The number of tasks that would stay pending, by reason. */
  readonly waiting: ReadonlyMap<string, number>;
}

/** Predicts the placement of a service. Throws the same errors as creating it would. */
export function* predictPlacement(
  view: View,
  spec: ServiceSpec,
  random: Random,
  now: InstantMs,
): Steps<PlacementPrediction> {
  const [action] = createService(view, spec, random, now).group;
  assert(
    action?.table === "services" && action.kind === "put",
    "the first action of creating a service inserts its row",
  );
  const meta = { version: 0, createdVersion: view.index + 1, createdAt: now, updatedAt: now };
  const service = { ...action.row, meta };
  const tasks = yield* mapInSteps(initialSlots(view, service), (target): Task => {
    const start = { desired: "running", startNotBefore: null, waitsFor: null } as const;
    const task = createTask(service, { ...target, ...start }, now, random);
    assert(
      task.table === "tasks" && task.kind === "put",
      "the action that creates a task inserts its row",
    );
    return Object.assign({}, task.row, { meta });
  });
  const { placements, unplaced } = yield* scheduleInSteps(
    tasks,
    yield* nodeViewsInSteps(view, now),
  );
  return {
    placed: countByKey(placements.map(({ nodeId }) => nodeId)),
    waiting: countByKey(unplaced.map(({ reason }) => reason)),
  };
}

/** Returns the slots of the service's initial tasks. */
function initialSlots(view: View, service: Service): readonly Pick<Task, "slot" | "nodeId">[] {
  const { mode } = service.spec;
  if (mode.kind === "global" || mode.kind === "global-job") {
    return [...view.table("nodes").all()]
      .filter((node) => isEligibleForGlobalTask(node, service))
      .map(({ id }) => ({ slot: 0, nodeId: id }));
  }
  const count =
    mode.kind === "replicated"
      ? mode.replicas
      : Math.min(mode.maxConcurrent, mode.totalCompletions);
  return Array.from({ length: count }, (_, index) => ({ slot: index + 1, nodeId: null }));
}

function countByKey(keys: readonly string[]): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const key of keys) counts.set(key, (counts.get(key) ?? 0) + 1);
  return counts;
}
